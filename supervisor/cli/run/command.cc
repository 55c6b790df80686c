#include "supervisor/cli/run/command.h"

#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cstring>

#include "loader/tracing/bare_call.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"

namespace omx {

namespace {

std::vector<std::string> places_of(const std::string& name) {
    if (name.empty() || name.contains('/')) return {name};
    const char* path = getenv("PATH");
    std::vector<std::string> places;
    for (auto& directory : split(std::string(path ? path : "/bin:/usr/bin") + ':', ':'))
        places.push_back(directory.empty() ? name : directory + "/" + name);      // none: the working directory
    return places;
}

bool may_be_elsewhere(int error) {
    return error == ENOENT || error == EACCES || error == ENOTDIR || error == ESTALE || error == ENODEV ||
           error == ETIMEDOUT;
}

}  // namespace

void Command::give_up(int error) const {
    bool missing = error == ENOENT;
    const char* parts[] = {"omxsup: ", name_.c_str(), ": ", missing ? "command not found" : strerrordesc_np(error),
                           hint_.c_str(), "\n"};
    iovec line[std::size(parts)];
    for (size_t i = 0; i < std::size(parts); i++) line[i] = {const_cast<char*>(parts[i]), strlen(parts[i])};
    bare_call(SYS_writev, STDERR_FILENO, line, std::size(parts));
    for (;;) bare_call(SYS_exit_group, missing ? kExitNotFound : kExitCannotExecute);
}

Command::Command(const std::vector<std::string>& words, const std::string& hint)
    : name_(printable(words.at(0))), hint_(printable(hint)), places_(places_of(words[0])) {
    words_.push_back(const_cast<char*>("/bin/sh"));
    for (auto& word : words) words_.push_back(const_cast<char*>(word.c_str()));
    words_.push_back(nullptr);
}

int Command::try_at(const std::string& place) {
    long failed = bare_call(SYS_execve, place.c_str(), words_.data() + 1, environ);
    if (failed != -ENOEXEC) return static_cast<int>(-failed);
    words_[1] = const_cast<char*>(place.c_str());
    return static_cast<int>(-bare_call(SYS_execve, words_[0], words_.data(), environ));
}

void Command::become() {
    if (strchr(name_.c_str(), '/')) give_up(try_at(places_[0]));
    int error = ENOENT;
    for (auto& place : places_) {
        int failed = try_at(place);
        if (!may_be_elsewhere(failed)) give_up(failed);
        if (failed == EACCES) error = failed;
    }
    give_up(error);
}

}  // namespace omx
