#include "supervisor/cli/status/background_command.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include <algorithm>
#include <fstream>

#include "protocol/base/text.h"
#include "supervisor/base/options/run_options.h"

namespace omx {

Result<BackgroundCommand> BackgroundCommand::start(std::vector<std::string> words) {
    words.insert(words.begin(), "omxsup");
    std::vector<char*> arguments(words.size() + 1);
    std::ranges::transform(words, arguments.begin(), [](auto& word) { return word.data(); });
    BackgroundCommand command;
    command.output_.reset(memfd_create("omxsup-output", MFD_CLOEXEC));
    UniqueFd nothing(open("/dev/null", O_RDONLY | O_CLOEXEC));
    command.pid_ = command.output_ && nothing ? fork() : -1;
    if (command.pid_ < 0) return fail_errno("can't start " + words[1]);
    if (command.pid_ > 0) return command;
    setsid();  // ssh must not ask for a password on the screen.
    dup2(nothing.get(), STDIN_FILENO);
    for (int stream : {STDOUT_FILENO, STDERR_FILENO}) dup2(command.output_.get(), stream);
    execv("/proc/self/exe", arguments.data());
    _exit(kExitOurFailure);
}

std::optional<std::vector<std::string>> BackgroundCommand::take_output() const {
    if (waitpid(pid_, nullptr, WNOHANG) == 0) return std::nullopt;
    std::vector<std::string> lines;
    std::ifstream file(fmt::format("/proc/self/fd/{}", output_.get()));
    for (std::string line; std::getline(file, line);) lines.push_back(printable(line));
    return lines;
}

}  // namespace omx
