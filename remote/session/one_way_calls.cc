#include "remote/session/one_way_calls.h"

#include <sys/syscall.h>

#include <algorithm>

#include "protocol/syscalls/marshal_sizes.h"
#include "remote/process/guest_registry.h"

namespace omx {

// What no call takes along. To set a timer, and to take it back, is an exit of a virtual machine each: so there is one
// for many waits, and none to say that signals are here, which home needs to know only of a call.
void OneWayCalls::tell_in_time() {
    constexpr std::chrono::milliseconds kTellLater{1};  // Much longer than a running thread takes to reach its handler.
    bool is_due = !calls_to_tell_.empty() || contents_.has_to_tell();
    if (is_due && !time_to_tell_.is_set() && !time_to_tell_.ring_in(kTellLater)) tell_the_rest();
}

// What home is to know before anything else that it is told, and nobody waits for: it leaves with that, or when there
// is nothing else to do. A frame of its own would cost as much as all the rest of a thread's end.
void OneWayCalls::tell_the_rest() {
    for (auto pid : std::exchange(about_to_stop_, {}))
        if (auto p = guests_.process(pid)) tell_signals_are_here(*p);
    for (auto& call : std::exchange(calls_to_tell_, {})) {
        if (call.body.empty())
            tell(call);
        else
            hooks_.tell_shared(0), link_.send(FrameType::call, 0, View(call.body));
    }
    if (contents_.has_to_tell()) contents_.tell();
}

void OneWayCalls::tell(const OneWayCall& call) {
    hooks_.tell_shared(0);
    GuestProcess nobody;
    scratch_.clear();
    Writer w(scratch_);
    bool only_counts = call.nr == SYS_readlink;  // see metadata_cache.cc
    if (only_counts)
        w.put(marshal::CallHeader{.tid = call.tid.value, .nr = call.nr, .args = {call.args[0], call.args[1]}});
    if (only_counts || encode_call(call.tid, call.nr, call.args, nobody.memory, w))
        link_.send(FrameType::call, 0, View(scratch_));
}

void OneWayCalls::tell_position(HomeTid tid, int32_t fd, int64_t position) {
    tell_later({tid, SYS_lseek, {static_cast<uint64_t>(fd), static_cast<uint64_t>(position), SEEK_SET}});
}

// That its signals are here.
void OneWayCalls::tell_soon(const Process& p) {
    constexpr size_t kToldAtOnce = 8;  // Home waits when more signals than these are unconfirmed.
    about_to_stop_.push_back(p.pid);
    if (about_to_stop_.size() >= kToldAtOnce) tell_the_rest();
}

void OneWayCalls::tell_signals_are_here(Process& p) {
    for (auto& body : std::exchange(p.pongs, {})) link_.send(FrameType::pong, 0, View(body));
}

// For the statistics.
void OneWayCalls::tell_what_was_looked_up(HomeTid by) {
    for (auto& [nr, number] : std::exchange(looked_up_, {})) tell({by, SYS_readlink, {number, nr}});
}

void OneWayCalls::join(GuestRegistry& registry) {
    registry.add(this, {.quiesce =
                            [this](Process&, const MigrationState& state) {
                                if (state.phase() == MigrationPhase::freezing) tell_the_rest();
                                return Status();
                            },
                        .forget =
                            [this](Process& p, ProgramEnd end) {
                                if (end != ProgramEnd::exit) return;
                                tell_what_was_looked_up(HomeTid(p.pid.value));
                                tell_the_rest();
                            }});
}

}  // namespace omx
