#include "supervisor/cli/mount/mount_command.h"

#include <linux/fuse.h>
#include <sys/mount.h>
#include <sys/prctl.h>

#include <filesystem>

#include "protocol/base/descriptor_limit.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/cli/mount/operations.h"

namespace omx {
namespace {

// Each process that waits for a lock occupies one.
constexpr unsigned kMaxThreads = 1024;

bool has_fusermount() {
    const char* path = getenv("PATH");
    return std::ranges::any_of(split(fmt::format("/usr/bin:{}", path ? path : ""), ':'),
                               [](auto& directory) { return access((directory + "/fusermount3").c_str(), X_OK) == 0; });
}

// Without a flag that libfuse 3.14 does not know, the kernel refuses shared mappings of uncached files. It goes into
// the first reply, which is that to INIT. Kernels before 6.6 ignore it.
ssize_t write_reply(int fd, iovec* pieces, int count, void*) {
    constexpr uint32_t kDirectIoAllowsMmap = 1 << (36 - 32);
    static std::atomic_flag has_replied;
    if (!has_replied.test_and_set() && count == 2 && pieces[1].iov_len == sizeof(fuse_init_out)) {
        auto* init = static_cast<fuse_init_out*>(pieces[1].iov_base);
        init->flags |= FUSE_INIT_EXT;
        init->flags2 |= kDirectIoAllowsMmap;
    }
    return writev(fd, pieces, count);
}

Status serve(const std::string& directory, bool foreground) {
    fuse_lowlevel_ops ops{};
    ops.init = [](void*, fuse_conn_info* connection) { connection->max_write = files::kMaxDataBytes; };
    add_name_operations(ops);
    add_file_operations(ops);
    std::string program = "omxsup", options = "-ofsname=omxsup,subtype=omxsup";
    std::array words{program.data(), options.data()};
    fuse_args arguments = FUSE_ARGS_INIT(words.size(), words.data());
    Mount mount;
    std::unique_ptr<fuse_session, void (*)(fuse_session*)> session(
        fuse_session_new(&arguments, &ops, sizeof ops, &mount), fuse_session_destroy);
    fuse_opt_free_args(&arguments);
    if (!session || fuse_set_signal_handlers(session.get()) != 0 ||
        fuse_session_mount(session.get(), directory.c_str()) != 0)
        return fail(
            fmt::format("can't mount {}; it has to be a directory that you may write to", printable(directory)));
    fuse_custom_io io{.writev = write_reply,
                      .read = [](int fd, void* buffer, size_t bytes, void*) { return read(fd, buffer, bytes); }};
    fuse_session_custom_io(session.get(), &io, fuse_session_fd(session.get()));
    if (getenv("OMXSUP_DAEMON")) setenv("OMXSUP_DAEMON", own_daemon_socket_name().c_str(), 1);  // It may be relative.
    fuse_daemonize(foreground);
    prctl(PR_SET_NAME, "omxsup-mount");
    raise_limit_of_files();
    auto* threads = fuse_loop_cfg_create();
    fuse_loop_cfg_set_max_threads(threads, kMaxThreads);
    int ended = fuse_session_loop_mt(session.get(), threads);
    fuse_loop_cfg_destroy(threads);
    fuse_session_unmount(session.get());
    fuse_remove_signal_handlers(session.get());
    return ended < 0 ? fail_errno("the mount has failed", -ended) : Status();
}

}  // namespace

Status run_command(const MountOptions& options) {
    auto shown = printable(options.directory);
    if (options.unmount) {
        execlp("fusermount3", "fusermount3", "-u", "--", options.directory.c_str(), nullptr);
        return umount(options.directory.c_str()) == 0 ? Status() : fail_errno("can't unmount " + shown);
    }
    if (auto obstacle = fuse_obstacle()) return fail(obstacle->what + ": " + obstacle->remedy);
    OMX_TRY(nodes_of_cluster());
    std::error_code error;
    std::filesystem::create_directory(options.directory, error);
    auto directory = std::filesystem::canonical(options.directory, error);
    if (error) return fail_errno("can't use " + shown, error.value());
    if (!std::filesystem::is_directory(directory, error) || !std::filesystem::is_empty(directory, error))
        return fail(fmt::format(
            "{0} is no empty directory; if it is mounted already, `omxsup mount --unmount {0}` ends that", shown));
    return serve(directory, options.foreground);
}

std::optional<FuseObstacle> fuse_obstacle() {
    if (UniqueFd device(open("/dev/fuse", O_RDWR | O_CLOEXEC)); !device) {
        if (errno == EACCES) return FuseObstacle{"you may not open /dev/fuse", "run `sudo chmod 666 /dev/fuse`"};
        return FuseObstacle{"this machine has no /dev/fuse",
                            "run `sudo modprobe fuse`, or start the container with --device /dev/fuse"};
    }
    if (geteuid() != 0 && !has_fusermount()) return FuseObstacle{"fusermount3 is missing", "install the package fuse3"};
    return std::nullopt;
}

}  // namespace omx
