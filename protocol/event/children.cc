#include "protocol/event/children.h"
#include <csignal>
#include <sys/signalfd.h>
#include <sys/wait.h>

namespace omx {

namespace {
constexpr int kWaitid = 50;              // IORING_OP_WAITID, which liburing 2.3 doesn't know
}

bool can_wait_for_children(io_uring& ring) {
    auto probe = io_uring_get_probe_ring(&ring);
    bool can = probe && io_uring_opcode_supported(probe, kWaitid);
    if (probe) io_uring_free_probe(probe);
    return can;
}

// WEXITED and not WSTOPPED: of traced ones that tells stops, too, and of others just what wait4 takes without WUNTRACED.
void prepare_wait_for_children(io_uring_sqe* sqe) {
    io_uring_prep_rw(kWaitid, sqe, 0, nullptr, P_ALL, 0);
    sqe->file_index = static_cast<uint32_t>(WEXITED | WNOWAIT | __WALL);
}

void hush_stops() {
    struct sigaction action{};
    action.sa_handler = SIG_DFL;
    action.sa_flags = SA_NOCLDSTOP;
    sigaction(SIGCHLD, &action, nullptr);
}

UniqueFd signals_of_children() {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGCHLD);
    return UniqueFd(signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC));
}

void forget_signals_of_children(int fd) {
    signalfd_siginfo info[4];
    while (read(fd, info, sizeof info) == sizeof info) {}
}

}  // namespace omx
