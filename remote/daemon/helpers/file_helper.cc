#include "remote/daemon/helpers/file_helper.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>

#include <algorithm>

#include "loader/os/local_files.h"
#include "remote/daemon/main/sandbox.h"

namespace omx {

void FileHelper::ask(Bytes request, OnAnswer on_answer) {
    requests_.emplace_back(std::move(request), std::move(on_answer));
    send_next();
}

Status FileHelper::start() {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return fail_errno("socketpair");
    UniqueFd ours(ends[0]), its(ends[1]);
    pid_t parent = getpid(), pid = fork();
    if (pid < 0) return fail_errno("can't start a process for the node's settings");
    if (pid == 0) {
        prctl(PR_SET_NAME, "omxsup-settings");
        if (!die_with_parent(parent) || !keep_descriptors_only(std::array{its.get()})) _exit(1);
        while (auto message = receive_message(its.get())) {
            auto request = text_of_long_message(*message);
            if (!request || !send_long_message(its.get(), work_(*request))) _exit(1);
        }
        _exit(0);
    }
    helper_ = std::move(ours);
    loop_.watch_readable(helper_.get(), [this] { on_readable(); });
    return {};
}

void FileHelper::send_next() {
    while (!is_working_ && !requests_.empty()) {
        auto sent = helper_ ? Status() : start();
        if (sent) sent = send_long_message(helper_.get(), requests_.front().first);
        is_working_ = sent.has_value();
        if (!sent) answer(std::unexpected(sent.error()));
    }
}

void FileHelper::on_readable() {
    auto message = receive_message(helper_.get());
    if (!message) close();
    if (std::exchange(is_working_, false))
        answer(message ? text_of_long_message(*message) : fail("the process for the node's settings has died"));
    send_next();
}

void FileHelper::answer(Result<Bytes> bytes) {
    auto on_answer = std::move(requests_.front().second);
    requests_.pop_front();
    on_answer(std::move(bytes));
}

void FileHelper::close() {
    if (helper_) loop_.unwatch_readable(helper_.get());
    helper_.reset();
}

// A child finds out, because is_local_path keeps a descriptor that later forks would close and then go on using.
bool any_is_served(const std::vector<std::string>& paths) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return false;
    UniqueFd ours(ends[0]), its(ends[1]);
    pid_t child = fork();
    if (child == 0) {
        if (!std::ranges::all_of(paths, is_local_path)) std::ignore = send_message(its.get(), std::array{std::byte{}});
        _exit(0);
    }
    its.reset();
    bool is_served = receive_message(ours.get()).has_value();
    if (child > 0) waitpid(child, nullptr, 0);
    return is_served;
}

Status send_long_message(int over, View text) {
    UniqueFd file(memfd_create("message", MFD_CLOEXEC));
    if (!file || write(file.get(), text.data(), text.size()) != std::ssize(text))
        return fail_errno("can't pass on the node's settings");
    return send_message(over, std::array{kLongMessage}, std::array{file.get()});
}

Result<Bytes> text_of_long_message(const DescriptorMessage& message) {
    if (message.descriptors.empty()) return fail("no descriptor is left for the node's settings; raise `ulimit -n`");
    int file = message.descriptors[0].get();
    struct stat about{};
    if (fstat(file, &about) != 0) return fail_errno("fstat");
    Bytes text(static_cast<size_t>(about.st_size));
    if (pread(file, text.data(), text.size(), 0) != about.st_size) return fail_errno("pread");
    return text;
}

}  // namespace omx
