#include "remote/delegation/sole_descriptors.h"

#include <asm/ioctls.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace omx {

using Use = DescriptorUse::Kind;

void SoleDescriptors::before_call(uint32_t nr, const CallArgs& args, bool has_one_thread) {
    auto fd = static_cast<int>(args[0]);
    auto command = static_cast<uint32_t>(args[1]);
    if ((nr == SYS_fcntl && command == F_SETFD) || (nr == SYS_ioctl && command == FIOCLEX)) {
        if (has(fd)) survives_exec_[fd] = false;
        redirection_.reset();
    }
    if (nr == SYS_execve || nr == SYS_execveat) {
        std::erase_if(survives_exec_, [](auto& each) { return !each.second; });
        return redirection_.reset();
    }
    auto use = DescriptorUse::of(nr, args);
    if (use.kind >= Use::replaces_all) return clear();
    if (use.kind != Use::replaces) return;
    // The result is not seen here, but a dup2 to a standard descriptor does not fail.
    Redirection asked{fd, use.fds[1]};
    bool redirects = nr == SYS_dup2 && has_one_thread && asked.to >= 0 && asked.to <= STDERR_FILENO && asked.to != fd &&
                     (has(fd) || redirection_ == asked);
    auto earlier = std::exchange(redirection_, redirects ? std::optional(asked) : std::nullopt);
    for (int each : use.fds) survives_exec_.erase(each);
    if (nr == SYS_close && earlier && earlier->from == fd) survives_exec_[earlier->to] = true;
}

}  // namespace omx
