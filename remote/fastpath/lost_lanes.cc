// Connections that end before the job does (docs/rejoin.md). Home makes a new one, over which the link goes on as if
// nothing had been; of a guest whose lane has ended home knows how far its call was.
#include "remote/base/debug.h"
#include "remote/pass_socket.h"
#include "remote/worker.h"
#include <sys/socket.h>

namespace omx {

// What arrives over the side door: who may use it the daemon has looked at.
void Worker::on_side_door() {
    auto taken = take_socket(setup_.side_door.get());
    if (taken.gone) loop_.unwatch_readable(setup_.side_door.get());      // the daemon has ended
    HomePid pid(static_cast<pid_t>(taken.number));
    if (!taken.gone && taken.as == Joins::pages_out) return take_way_out(std::move(taken.socket), pid);
    if (!taken.gone && taken.as == Joins::no_more) return link_.send(FrameType::ending, 0, View());
    if (auto p = guests_.process(pid); taken.as == Joins::kept_in && p && p->rooms && p->rooms->former)
        return p->rooms->former->connect(std::move(taken.socket));
    if (!taken.socket) return;
    switch (taken.as) {
        case Joins::lane: return take_lane(std::move(taken.socket), taken.number);
        case Joins::link: return go_on_over(std::move(taken.socket), taken.number);
        case Joins::pages_in: return take_way_in(std::move(taken.socket), pid);
        case Joins::kept_out: return keeper_.hand_over(pid, std::move(taken.socket));
        case Joins::pages_out: case Joins::kept_in: case Joins::no_more: return;
    }
}

// ---- the link ----

// Guests go on, and their calls wait. They end if home doesn't come back: sooner than home gives them up.
void Worker::link_broke(const Error& why) {
    bool waits = why.code == ECONNRESET && setup_.grace.count() > 0 && grace_over_.ring_in(setup_.grace);
    if (!waits) return link_ended(why);
    OMX_DEBUG("the link is broken: {}", why.what);
    broken_ = why;
    loop_.unwatch_readable(link_.fd());
    shutdown(link_.fd(), SHUT_RDWR);               // what failed may have been a call of ours, of which home would never learn
    end_lanes();
}

// We may not have noticed yet that the old connection is dead. Home knows best: it has made this one.
void Worker::go_on_over(UniqueFd socket, uint64_t frames_there) {
    if (ended_ || setup_.grace.count() == 0) return;
    auto greeting = whole_frame(FrameType::rejoined, Rejoined{link_.counters().frames_in});
    loop_.unwatch_readable(link_.fd());
    auto goes_on = link_.resume(plain_channel(std::move(socket), setup_.patience_s), frames_there, greeting);
    if (!goes_on) OMX_DEBUG("home can't go on: {}", goes_on.error().what);
    else if (!std::exchange(broken_, std::nullopt)) end_lanes();
    if (!broken_) loop_.watch_readable(link_.fd(), [this] { on_link(); });
}

// ---- lanes ----

// Guests who wait for an answer on one must not wait for ever: the network may have swallowed it without a word.
void Worker::end_lanes() {
    for (auto& [pid, p] : guests_.processes()) {
        auto& lane = p->lane;
        if (lane.socket) shutdown(lane.socket.get(), SHUT_RDWR);
        if (lane.state == GuestLane::State::none || lane.state == GuestLane::State::on) continue;     // who has it on will see
        lane.state = GuestLane::State::none;
        lane.socket.reset();
        lane.installed = false;
    }
}

// A guest says that its lane has ended. Of its call a part may have left, or all of it, and home may have made it.
void Worker::ask_what_became_of_it(Thread& t, const omx_lane& lane) {
    auto& exit = *t.lane_exit;
    if (lane.phase == OMX_PHASE_BEFORE) {                  // nothing has left: it is made anew, by notification
        if (lane.told_fd >= 0) tell_position(t.tid, lane.told_fd, lane.told_position);
        auto again = lane;
        again.restart = abi::kErestartNoIntr;
        write_object(t.process->memory, OMX_ISLAND_DATA, again);
        exit.link_frames = 0;
        return;
    }
    exit.asked = lane.calls << 32 | static_cast<uint32_t>(t.tid.value);
    exit.link_frames = ~uint64_t{0};                       // not known yet
    OMX_DEBUG("{}: its lane has ended in call {}", t.tid.value, lane.calls);
    link_.send(FrameType::lane_over, exit.asked, LaneAsk{.pid = t.process->pid, .lane = t.process->lane.number});
}

// Home's answer to that call, as it would have come over the lane; or that it has never had it: then it begins anew.
void Worker::on_lane_reply(uint64_t id, View body) {
    auto t = guests_.thread(HomeTid(static_cast<pid_t>(id & 0x7fffffff)));
    if (!t || !t->lane_exit || t->lane_exit->asked != id) return;        // it has died meanwhile
    auto& memory = t->process->memory;
    memory.through(t->tid);
    omx_lane lane{};
    omx_lane_frame frame{};
    if (!read_object(memory, OMX_ISLAND_DATA, lane) || !read_object(memory, lane.frame, frame)) return;
    Reader in(body);
    auto link_frames = in.get<uint64_t>();
    CallArgs args{frame.rdi, frame.rsi, frame.rdx, frame.r10, frame.r8, frame.r9};
    auto reply = apply_reply(in.raw(in.left()), static_cast<uint32_t>(frame.rax), args, memory);
    if (!reply) return link_ended(reply.error());
    if (reply->head.restart && lane.told_fd >= 0) tell_position(t->tid, lane.told_fd, lane.told_position);       // else it has
    lane.result = reply->head.result;
    lane.restart = reply->head.restart;
    lane.phase = OMX_PHASE_ANSWERED;
    write_object(memory, OMX_ISLAND_DATA, lane);
    t->lane_exit->link_frames = link_frames;
    let_out_who_waits();
}

}  // namespace omx
