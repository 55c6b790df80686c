// A guest goes on to another node (supervisor/relay/relay_source.cc). It leaves and arrives as one that goes home, or comes from there,
// but its memory takes the straight way, over a connection between the two nodes. Where there can't be one, it goes by home.
#include "protocol/wire/reasons.h"
#include "remote/base/debug.h"
#include "remote/migration/migration_source.h"
#include "remote/process/worker_setup.h"

namespace omx {

void MigrationSource::on_neighbour(const NeighbourFrame& frame) {
    bool asked = setup_.has_daemon && guests_.process(frame.pid) && ask_for_neighbour(setup_.side_door.get(), frame);
    if (!asked) link_.send(FrameType::neighboured, 0, ExpectedFrame{frame.pid, false});
}

// Invalid: there is no way.
void MigrationSource::take_way_out(UniqueFd socket, HomePid pid) {
    auto p = guests_.process(pid);
    if (p) p->neighbour.reset();
    if (p && socket)
        p->neighbour = std::make_unique<Neighbour>(std::move(socket), setup_.patience_s, loop_, [this, pid] { on_way_out(pid); });
    link_.send(FrameType::neighboured, 0, ExpectedFrame{pid, p && p->neighbour});
}

Link& MigrationSource::way_of_pages(const Process& p) {
    auto reason = p.homing ? &p.homing->reason : p.going_ahead ? &p.going_ahead->reason : nullptr;
    return p.neighbour && reason && asks_for_relay(*reason) ? p.neighbour->link : link_;
}

// For people who watch it go. Not unless it is so much more than the last time.
void MigrationSource::tell_what_passed(const Process& p, uint64_t least) {
    auto& way = way_of_pages(p);
    if (&way == &link_) return;
    auto bytes = way.counters().bytes_out + way.queued_bytes();
    if (bytes - p.neighbour->told < least) return;
    p.neighbour->told = bytes;
    link_.send(FrameType::passed, 0, PassedFrame{p.pid, bytes});
}

// All that was sent ahead has left. Only when the next node has it can its image say so, which goes by home.
void MigrationSource::stop_when_all_is_there(Process& p) {
    p.going_ahead->all_gone = true, p.going_ahead->waits_for_pages = false;
    auto& way = way_of_pages(p);
    if (&way == &link_) return stop_behind_its_memory(p);
    tell_what_passed(p);
    way.send(FrameType::ping, 0, View());
}

// It has all that has gone ahead. Or the way has ended: it says so to home, which has the guest go on here as soon as it has left.
void MigrationSource::on_way_out(HomePid pid) {
    auto& p = *guests_.process(pid);
    auto frame = p.neighbour->link.receive();
    if (frame && !*frame) return;
    bool waits = p.going_ahead && asks_for_relay(p.going_ahead->reason) && !p.homing;
    if (!frame || (*frame)->type != FrameType::pong) {
        OMX_DEBUG("{}: the way to the next node has ended", pid.value);
        if (waits) p.going_ahead->all_gone = false;
        loop_.unwatch_readable(p.neighbour->link.fd());
    }
    if (waits) stop_behind_its_memory(p);
}

// On its way to another node, it must go home. Home has been told of the former already if it stands still, and has it stay first.
void turn_home(Homing& h, const std::string& reason, const std::string& call) {
    if (h.state.phase() == MigrationPhase::freezing) h.reason = reason, h.call = call;
    else h.then = {reason, call};
}

}  // namespace omx
