// Much memory that arrives while its process stands still is read by that process itself, from a pipe (protocol/transport/page_intake.h).
#include <fcntl.h>
#include <sys/syscall.h>

#include "loader/restore/restore.h"
#include "protocol/transport/page_intake.h"
#include "remote/migration/migration_destination.h"
#include "remote/process/filter.h"
#include "remote/process/guest_injector.h"

namespace omx {

// While its stub waits in its last call. Without one its pages are copied.
void MigrationDestination::give_intake(Process& p, uint64_t notification) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) < 0) return;
    UniqueFd reading(ends[0]), writing(ends[1]);
    if (!p.listener->install(notification, reading.get(), kPlanFd)) return;
    auto reads = [this, &p](uint64_t address, size_t bytes) {
        auto since = std::chrono::steady_clock::now();
        auto [start, length] = PageIntake::pages_of(address, bytes);
        ListedCall calls[] = {{SYS_madvise, {start, length, PageIntake::kPopulate, kOurOwnCall}},
                              {SYS_read, {kPlanFd, address, bytes, kOurOwnCall}}};
        return have_arrival_call(p, calls) && std::chrono::steady_clock::now() - since < PageIntake::kPatience;
    };
    auto write = [this, &p](uint64_t address, View data) { return fill(p, address, data); };
    p.arrival->intake = std::make_shared<PageIntake>(std::move(reading), std::move(writing), PageIntake::Process{reads, write});
}

// Its main thread. False: that has ended.
bool MigrationDestination::have_arrival_call(Process& p, std::span<const ListedCall> calls) {
    auto leader = guests_.thread(HomeTid(p.pid.value));
    return leader && !p.killed && write_scratch(p, std::as_bytes(calls)) && make_calls(*leader, p.scratch, calls.size());
}

// Over this link. What it shares, and what is a big file's, is written elsewhere than to its address (ProcessMemory::fill).
void MigrationDestination::take_in_pages_of(Link& link) {
    link.receive_in_place(FrameType::pages, PagesFrame::kHeadBytes, [this, &link](uint64_t, View head, size_t bytes) -> Link::Where {
        auto pages = PagesFrame::decode_head(head, bytes);
        auto p = pages ? guests_.process(pages->pid) : nullptr;
        if (!p || p->killed || !p->arrival || p->landing || !p->arrival->intake || !p->arrival->intake->is_open()) return {};
        if (&link != &link_ && !(p->neighbour && &link == &p->neighbour->link)) return {};
        if (touches(p->arrival->shared, pages->address, bytes) || touches(p->arrival->lazy, pages->address, bytes)) return {};
        p->arrival->intake->go_to(pages->address);
        return {.intake = p->arrival->intake};
    });
}

// All has come. False: not all of it could be written.
bool MigrationDestination::close_intake(Process& p) {
    auto intake = std::move(p.arrival->intake);
    ListedCall closes{SYS_close, {kPlanFd, 0, 0, kOurOwnCall}};
    return !intake || (intake->is_whole() && have_arrival_call(p, {&closes, 1}));
}

}  // namespace omx
