// The child of a vfork that has come home. On the node its memory is its parent's, and the parent stands in its vfork as
// long as the child's guest is there. So that one stays, at rest, until the child executes or ends at home; what the child
// has written by then is written there, where its parent will find it: posix_spawn's children tell so what went wrong.
#include <sys/syscall.h>

#include "loader/tracing/tracee.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_home/incoming_migration.h"

namespace omx {

void note_borrowed(Homecoming& h) {
    if (!h.image->borrows) return;
    h.borrowed = std::make_unique<Borrowed>();
    for (auto& g : h.image->regions) {
        bool can_change = g.kind != RegionKind::vdso && g.kind != RegionKind::shared_file;
        // A page of zeroes may be news, whatever it is of.
        if (can_change) h.borrowed->ranges.push_back({g.start, g.end, g.kind == RegionKind::shared_anonymous, true, false, h.borrowed->pages});
    }
}

void IncomingMigration::send_written(Process& p, HomeTid tid) {
    constexpr size_t kRunBytes = 1 << 20;
    auto source = PageSource::open(tid, p.borrowed->ranges);
    if (!source || !session_.is_up()) return;
    for (auto run = source->next(kRunBytes); run && *run; run = source->next(kRunBytes))
        if (auto [address, pages] = **run; !pages.empty()) link_.send(FrameType::written, 0, PagesFrame{p.pid, address, false, pages});
}

void IncomingMigration::give_back(Process& p, HomeTid tid) {
    send_written(p, tid);
    p.borrowed.reset();
    old_copies_.end_what_is_left(p);
}

// At the end of an execve that succeeds the memory is gone already: so it is looked at in front of each.
void IncomingMigration::on_borrowers_call(Thread& t) {
    user_regs_struct regs;
    bool begins = tracee::registers(t.tid, regs) && static_cast<int64_t>(regs.rax) == -ENOSYS;
    if (begins && (regs.orig_rax == SYS_execve || regs.orig_rax == SYS_execveat)) send_written(*t.process, t.tid);
    tracee::resume_to_syscall_stop(t.tid);
}

}  // namespace omx
