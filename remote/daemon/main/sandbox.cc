#include "remote/daemon/main/sandbox.h"
#include "loader/procfs/core_limit.h"
#include "loader/restore/restore.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/kernel_abi.h"
#include <algorithm>
#include <array>
#include <csignal>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <sched.h>
#include <string>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace omx {
namespace {

// Which directory the new root hangs on until pivot_root doesn't matter, but it must exist: nodes may be nearly empty.
Result<std::string> mount_tmpfs(const char* options) {
    for (const char* place : {"/tmp", "/run", "/mnt", "/dev", "/sys"})
        if (mount("omxsup", place, "tmpfs", MS_NOSUID | MS_NODEV, options) == 0) return std::string(place);
    return fail_errno("can't mount a tmpfs");
}

Status write_stub(const std::string& path) {
    UniqueFd fd(open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0755));
    View elf = stub_elf();
    if (!fd || write(fd.get(), elf.data(), elf.size()) != static_cast<ssize_t>(elf.size()))
        return fail_errno("can't write the stub's program");
    return {};
}

Status set_capabilities(uint64_t permitted) {
    __user_cap_header_struct head{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> data{};
    for (size_t i = 0; i < data.size(); i++) {
        auto bits = static_cast<uint32_t>(permitted >> (32 * i));
        data[i] = {.effective = bits, .permitted = bits, .inheritable = 0};
    }
    if (syscall(SYS_capset, &head, data.data()) < 0) return fail_errno("can't drop capabilities");
    return {};
}

// RLIMIT_NOFILE as high as it goes: file contents are installed at the guest's own descriptor numbers.
Status set_limits() {
    raise_limit_of_files();
    // A guest's core belongs to home. 0 would hold back none that goes to a program, as a system may have it.
    rlimit core{};
    if (getrlimit(RLIMIT_CORE, &core) < 0) return fail_errno("getrlimit");
    core.rlim_cur = core.rlim_max = std::min<rlim_t>(CoreLimit::kNever, core.rlim_max);
    if (setrlimit(RLIMIT_CORE, &core) < 0) return fail_errno("setrlimit");
    return {};
}

// Unsharing the user namespace in the same call makes us owner of all the others: that needs no privilege.
Status unshare_as_owner(int others) {
    uid_t uid = geteuid();
    gid_t gid = getegid();
    if (unshare(CLONE_NEWUSER | others) < 0)
        return fail_errno(
            "this node can't make namespaces (user.max_user_namespaces, kernel.unprivileged_userns_clone or "
            "AppArmor's kernel.apparmor_restrict_unprivileged_userns may forbid it)");
    // An ordinary user may map only itself, one line, and only after giving up setgroups(2). Mapping to the same number
    // rather than to 0 means that exec of the stub gives no capabilities back.
    auto mapped = write_text_file("/proc/self/setgroups", "deny");
    if (mapped) mapped = write_text_file("/proc/self/uid_map", fmt::format("{} {} 1", uid, uid));
    // Ubuntu 24.04 grants the namespace, but no capabilities in it.
    if (!mapped)
        return fail(mapped.error().what + " (AppArmor's kernel.apparmor_restrict_unprivileged_userns may forbid it; "
                                          "`omxsup doctor` on the node has the remedy)");
    OMX_TRY(write_text_file("/proc/self/gid_map", fmt::format("{} {} 1", gid, gid)));
    return {};
}

}  // namespace

Status unshare_namespaces() {
    return unshare_as_owner(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS |
                            CLONE_NEWCGROUP);
}

Status enter_empty_root() {
    // Ours don't show outside; what is unmounted there meanwhile goes here, too.
    if (mount("", "/", nullptr, MS_REC | MS_SLAVE, nullptr) < 0) return fail_errno("can't keep mounts to ourselves");
    auto root = OMX_VALUE(mount_tmpfs("mode=755,size=4m"));
    if (chdir(root.c_str()) < 0 || mkdir("proc", 0755) < 0) return fail_errno("can't prepare the empty root");
    // A fresh proc may be mounted only while another, complete one is in sight: so before the old root goes.
    if (mount("proc", "proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr) < 0)
        return fail_errno("can't mount /proc (in a container whose /proc is partly covered the kernel forbids it; "
                          "run the node outside, or with an unmasked /proc)");
    OMX_TRY(write_stub("stub"));
    // pivot_root onto itself stacks the old root on top of the new one, from where it is detached: no directory needed.
    if (syscall(SYS_pivot_root, ".", ".") < 0) return fail_errno("pivot_root");
    if (umount2(".", MNT_DETACH) < 0 || chdir("/") < 0) return fail_errno("can't detach the old root");
    if (mount(nullptr, "/", nullptr, MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV, nullptr) < 0)
        return fail_errno("can't make the empty root read-only");
    return {};
}

Result<UniqueFd> unshare_time() {
    if (unshare(CLONE_NEWTIME) < 0)
        return fail_errno("this node can't make a time namespace (CONFIG_TIME_NS, user.max_time_namespaces)");
    UniqueFd fd(open("/proc/self/timens_offsets", O_RDWR | O_CLOEXEC));
    if (!fd) return fail_errno("can't open /proc/self/timens_offsets");
    return fd;
}

Status shift_time(int64_t seconds) {
    auto fd = OMX_VALUE(unshare_time());
    auto text = fmt::format("monotonic {0} 0\nboottime {0} 0\n", seconds);
    if (write(fd.get(), text.data(), text.size()) != static_cast<ssize_t>(text.size()))
        return fail_errno(fmt::format("can't shift the clocks by {} s", seconds));
    return {};
}

Status drop_privileges() {
    OMX_TRY(set_limits());
    for (int cap = 0; prctl(PR_CAPBSET_READ, cap, 0, 0, 0) >= 0; cap++)
        if (prctl(PR_CAPBSET_DROP, cap, 0, 0, 0) < 0) return fail_errno("can't drop the capability bounding set");
    // No user id gives capabilities at exec any more, not even 0.
    unsigned long bits = SECBIT_NOROOT | SECBIT_NOROOT_LOCKED | SECBIT_NO_SETUID_FIXUP | SECBIT_NO_SETUID_FIXUP_LOCKED |
                         SECBIT_KEEP_CAPS_LOCKED | SECBIT_NO_CAP_AMBIENT_RAISE | SECBIT_NO_CAP_AMBIENT_RAISE_LOCKED;
    if (prctl(PR_SET_SECUREBITS, bits, 0, 0, 0) < 0) return fail_errno("can't set securebits");
    OMX_TRY(set_capabilities(1ull << abi::kCapCheckpointRestore));
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0) return fail_errno("can't set no_new_privs");
    return {};
}

Result<uint32_t> pid_max_at_least(uint32_t wanted) {
    constexpr const char* path = "/proc/sys/kernel/pid_max";
    auto now = kernel_setting(path, 0);
    if (!now) return fail_errno(fmt::format("can't read {}", path));
    // Since 6.14 every pid namespace has a pid_max of its own, before that there was one for the machine: root's to
    // raise.
    if (now < wanted && write_text_file(path, std::to_string(wanted))) now = kernel_setting(path, now);
    return static_cast<uint32_t>(now);
}

}  // namespace omx
