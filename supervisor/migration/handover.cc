#include "supervisor/migration/handover.h"

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "loader/procfs/smaps.h"
#include "loader/tracing/tracee.h"

namespace omx {

void block_signals(std::span<StandingThread> threads) {
    for (auto& t : threads)
        if (tracee::signal_mask(t.tid, t.blocked)) tracee::set_signal_mask(t.tid, ~uint64_t{0});
}

bool take_hold(std::span<StandingThread> threads) {
    bool all = true;
    for (auto& t : threads) {
        bool stands = tracee::seize_deputy(t.tid) && tracee::interrupt(t.tid) && tracee::wait_stop(t.tid, t.status);
        if (stands) tracee::set_signal_mask(t.tid, t.blocked);
        else t.status = 0, all = false;
    }
    return all;
}

void let_go_of_inherited(const std::set<int>& kept, int slots) {
    struct stat its{};
    fstat(slots, &its);
    for (auto& e : maps_of(HomePid(getpid())))
        if (e.shared && e.id() != FileId{its.st_dev, its.st_ino}) munmap(reinterpret_cast<void*>(e.start), e.end - e.start);
    int from = STDERR_FILENO + 1;
    for (int fd : kept) {
        if (fd > from) close_range(static_cast<unsigned>(from), static_cast<unsigned>(fd - 1), 0);
        from = std::max(from, fd + 1);
    }
    close_range(static_cast<unsigned>(from), ~0u, 0);
}

}  // namespace omx
