// A guest goes on to another node (supervisor/migration/between_nodes/relay_source.cc). It leaves and arrives as one that goes home, or comes from there,
// but its memory takes the straight way, over a peer link between the two nodes. Where there can't be one, it goes by home.
#include "protocol/wire/reasons.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/peers/peer_links.h"
#include "remote/migration/migration_destination.h"
#include "remote/migration/migration_source.h"

namespace omx {

// The process owns the link, so it outlives the handlers.
void MigrationSource::open_route(PeerLinks& peers, const route::Connect& order) {
    auto answer = [this, pid = order.pid, id = order.ticket.id](bool is_open) {
        link_.send(FrameType::neighboured, id, ExpectedFrame{pid, is_open});
    };
    auto p = guests_.process(order.pid);
    // The pages of an aborted migration must not change their way half through.
    if (!p || p->going_ahead || (p->homing && asks_for_relay(p->homing->reason))) return answer(false);
    auto on_frame = [this, p](const Frame& frame) { end_precopy_to_peer(*p, frame.type == FrameType::pong); };
    auto on_end = [this, p, answer](const Error&) {
        if (!p->route.link()) return answer(false);
        p->route.is_broken = true;
        end_precopy_to_peer(*p, false);
    };
    p->route = {peers.connect(order.destination, order.ticket, {[answer] { answer(true); }, on_frame, on_end})};
}

void MigrationSource::close_route(HomePid pid) {
    auto p = guests_.process(pid);
    if (p && std::exchange(p->route, {}).link()) end_precopy_to_peer(*p, false);
}

Link& MigrationSource::way_of_pages(const Process& p) {
    auto reason = p.homing ? &p.homing->reason : p.going_ahead ? &p.going_ahead->reason : nullptr;
    return p.route.link() && reason && asks_for_relay(*reason) ? *p.route.link() : link_;
}

// Home shows this progress, and aborts a migration that makes none.
void MigrationSource::tell_what_passed(Process& p, uint64_t least) {
    auto& way = way_of_pages(p);
    if (&way == &link_) return;
    auto bytes = way.counters().bytes_out + way.counters().saved_out + way.queued_bytes();
    if (bytes - p.route.reported_bytes < least) return;
    p.route.reported_bytes = bytes;
    link_.send(FrameType::passed, 0, PassedFrame{p.pid, bytes});
}

// All that was sent ahead has left. Only when the next node has it can its image say so, which goes by home.
void MigrationSource::stop_when_all_is_there(Process& p) {
    auto& way = way_of_pages(p);
    if (&way == &link_) return stop_behind_its_memory(p);
    if (p.route.is_broken) return end_precopy_to_peer(p, false);
    tell_what_passed(p);
    way.send(FrameType::ping, 0, View());
}

// After a failure the guest is frozen too, and home then lets it stay.
void MigrationSource::end_precopy_to_peer(Process& p, bool has_all_arrived) {
    if (p.killed || p.homing || !p.going_ahead || !asks_for_relay(p.going_ahead->reason)) return;
    if (!has_all_arrived) p.going_ahead->copy.give_up();
    stop_behind_its_memory(p);
}

void MigrationDestination::open_route(PeerLinks& peers, const route::Accept& order) {
    auto p = guests_.process(order.pid);
    if (!p || p->killed || !p->awaited) return peers.decline(order.ticket.id);
    p->route = {peers.accept(order.ticket, {.on_frame = [this, p](const Frame& frame) { on_peer_frame(*p, frame); },
                                            .on_end = [this, p](const Error&) { on_route_end(*p); }})};
}

// The other node may send nothing but the pages of this guest.
void MigrationDestination::on_peer_frame(Process& p, const Frame& frame) {
    if (frame.type == FrameType::ping) return p.route.link()->send(FrameType::pong, 0, View());
    auto pages = decode<PagesFrame>(frame.body);
    if (!pages || pages->pid != p.pid) return on_route_end(p);
    if (frame.type == FrameType::pages_ahead) return on_pages_ahead(*pages);
    if (frame.type != FrameType::pages) return on_route_end(p);
    auto finished = pages->last ? std::exchange(p.route, {}) : PageRoute();  // The frame lies in its buffer.
    on_pages(*pages);
}

// If the link never opened, the pages come through home. A guest that is complete needs none.
void MigrationDestination::on_route_end(Process& p) {
    bool needs_pages = p.awaited || restorer_.restore_of(p.pid) || (p.arrival && !p.arrival->is_complete);
    if (!std::exchange(p.route, {}).link() || p.killed || !needs_pages) return;
    p.awaited = false;                         // home is told
    restorer_.image_failed(p.pid, "the connection from the node that it was on has ended");
}

// On its way to another node, it must go home. Home has been told of the former already if it stands still, and has it stay first.
void turn_home(Homing& h, const std::string& reason, const std::string& call) {
    if (h.state.phase() == MigrationPhase::freezing) h.reason = reason, h.call = call;
    else h.then = {reason, call};
}

}  // namespace omx
