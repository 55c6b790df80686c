#include "supervisor/checkpoints/pages/secrecy.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "protocol/base/child_process.h"
#include "protocol/base/unique_fd.h"
#include "protocol/syscalls/judges.h"
#include "supervisor/checkpoints/pages/locked_pages.h"

namespace omx {
namespace {

// With equal ids, get_robust_list(2) refuses a caller without CAP_SYS_PTRACE only if the process is not dumpable.
bool is_closed_without_privilege(HomeTid tid) {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> own{};
    syscall(SYS_capget, &header, own.data());
    auto reduced = own;
    reduced[0].effective &= ~(1U << CAP_SYS_PTRACE);
    bool is_privileged = reduced[0].effective != own[0].effective;
    if (is_privileged) syscall(SYS_capset, &header, reduced.data());
    void* head = nullptr;
    size_t bytes = 0;
    bool is_closed = syscall(SYS_get_robust_list, tid.value, &head, &bytes) != 0 && errno == EPERM;
    if (is_privileged) syscall(SYS_capset, &header, own.data());
    return is_closed;
}

// The owner of a user namespace is privileged there until it enters it, which only a child can afford. That shares
// the descriptors, so that its exit closes none.
bool is_closed_within(const std::string& user_namespace, HomeTid tid) {
    UniqueFd space(open(user_namespace.c_str(), O_RDONLY | O_CLOEXEC));
    auto child = static_cast<pid_t>(syscall(SYS_clone, CLONE_FILES | CLONE_UNTRACED, 0, 0, 0, 0));
    if (child == 0) _exit(setns(space.get(), CLONE_NEWUSER) == 0 && is_closed_without_privilege(tid) ? 1 : 0);
    return child < 0 || reap_child(child) != 0;
}

bool is_undumpable(HomeTid tid) {
    auto directory = fmt::format("/proc/{}", tid.value), user_namespace = directory + "/ns/user";
    struct stat task{}, memory{}, its{}, ours{};
    if (stat(directory.c_str(), &task) != 0 || stat((directory + "/mem").c_str(), &memory) != 0) return false;
    // The files of such a process belong to the root of its user namespace (proc(5)). That tells nothing about root's.
    if (memory.st_uid != task.st_uid || memory.st_gid != task.st_gid) return true;
    if (task.st_uid != getuid() || task.st_gid != getgid()) return false;
    bool is_in_other_namespace =
        stat(user_namespace.c_str(), &its) == 0 && stat("/proc/self/ns/user", &ours) == 0 && its.st_ino != ours.st_ino;
    return is_in_other_namespace ? is_closed_within(user_namespace, tid) : is_closed_without_privilege(tid);
}

}  // namespace

Status check_dumpable(HomeTid tid) {
    return is_undumpable(tid) ? Status(std::unexpected(Error{"it is not dumpable", kKeepsSecrets})) : Status();
}

void SecrecyWatch::on_call(uint32_t nr, const CallArgs& args) {
    may_have_changed_ |= nr == SYS_prctl ? args[0] == PR_SET_DUMPABLE : changed_by(nr) == Changes::rights;
    may_have_locked_ |= locks_memory(nr, args);
}

void SecrecyWatch::on_locked(uint64_t bytes) {
    has_locked_ |= bytes > 0;
    if (bytes > LockedPages::kMostBytes) reason_ = "it has locked memory beyond 1 MiB";
}

void SecrecyWatch::on_refusal(const Error& why) {
    if (why.code == kKeepsSecrets) reason_ = why.what;
}

// An exposed guest's pages are of use only to its next checkpoint, which an idle one may never afford.
std::string SecrecyWatch::reason(HomeTid tid, bool is_exposed) {
    if (auto dumpable = std::exchange(may_have_changed_, false) ? check_dumpable(tid) : Status(); !dumpable)
        on_refusal(dumpable.error());
    return reason_.empty() && has_locked_ && is_exposed ? "it has locked memory that may have been in there" : reason_;
}

}  // namespace omx
