// A lane's connection has ended before the job (docs/rejoin.md). Home knows how far the guest's call had got.
#include <sys/socket.h>

#include "protocol/base/kernel_abi.h"
#include "remote/base/debug.h"
#include "remote/fastpath/fast_path.h"
#include "remote/session/home_session.h"
#include "remote/session/one_way_calls.h"

namespace omx {

// Guests who wait for an answer on one must not wait for ever: the network may have swallowed it without a word.
void FastPath::end_lanes() {
    for (auto& [pid, p] : guests_.processes()) {
        auto& lane = p->lane;
        if (lane.socket) shutdown(lane.socket.get(), SHUT_RDWR);
        if (lane.state == GuestLane::State::none || lane.state == GuestLane::State::on)
            continue;  // who has it on will see
        lane.state = GuestLane::State::none;
        lane.socket.reset();
        lane.installed = false;
    }
}

// A guest says that its lane has ended. Of its call a part may have left, or all of it, and home may have made it.
void FastPath::ask_what_became_of_it(Thread& t, const omx_lane& lane) {
    if (!t.lane_exit) return;
    auto& exit = *t.lane_exit;
    if (lane.phase == OMX_PHASE_BEFORE) {  // nothing has left: it is made anew, by notification
        if (lane.told_fd >= 0) one_way_.tell_position(t.tid, lane.told_fd, lane.told_position);
        auto again = lane;
        again.restart = abi::kErestartNoIntr;
        write_object(t.process->memory, OMX_ISLAND_DATA, again);
        exit.link_frames = 0;
        return;
    }
    exit.asked = lane.calls << 32 | static_cast<uint32_t>(t.tid.value);
    exit.link_frames = ~uint64_t{0};  // not known yet
    OMX_DEBUG("{}: its lane has ended in call {}", t.tid.value, lane.calls);
    link_.send(FrameType::lane_over, exit.asked, LaneAsk{.pid = t.process->pid, .lane = t.process->lane.number});
}

// Home's answer to that call, as it would have come over the lane; or that it has never had it: then it begins anew.
void FastPath::on_lane_reply(uint64_t id, View body) {
    auto t = guests_.thread(HomeTid(static_cast<pid_t>(id & 0x7fffffff)));
    if (!t || !t->lane_exit || t->lane_exit->asked != id) return;  // it has died meanwhile
    auto& memory = t->process->memory;
    memory.through(t->tid);
    omx_lane lane{};
    omx_lane_frame frame{};
    if (!read_object(memory, OMX_ISLAND_DATA, lane) || !read_object(memory, lane.frame, frame)) return;
    Reader in(body);
    auto link_frames = in.get<uint64_t>();
    CallArgs args{frame.rdi, frame.rsi, frame.rdx, frame.r10, frame.r8, frame.r9};
    auto reply = apply_reply(in.raw(in.left()), static_cast<uint32_t>(frame.rax), args, memory);
    if (!reply) return session_.link_ended(reply.error());
    if (reply->head.restart && lane.told_fd >= 0)
        one_way_.tell_position(t->tid, lane.told_fd, lane.told_position);  // else it has
    lane.result = reply->head.result;
    lane.restart = reply->head.restart;
    lane.phase = OMX_PHASE_ANSWERED;
    write_object(memory, OMX_ISLAND_DATA, lane);
    t->lane_exit->link_frames = link_frames;
    let_out_who_waits();
}

}  // namespace omx
