#include "supervisor/checkpoints/undo/carried_calls.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/call_registers.h"
#include "protocol/base/kernel_abi.h"
#include "supervisor/checkpoints/effects/call_classes.h"

namespace omx {
namespace {

bool restarts(const user_regs_struct& regs) {
    auto code = -static_cast<int64_t>(regs.rax);
    return static_cast<int64_t>(regs.orig_rax) >= 0 &&
           (code == abi::kErestartSys || code == abi::kErestartNoIntr || code == abi::kErestartNoHand);
}

// The node shortens the time-out of a call that it restarts.
CallArgs without_time_out(uint32_t nr, CallArgs args) {
    if (nr == SYS_epoll_wait || nr == SYS_epoll_pwait) args[3] = 0;
    return args;
}

// The node's cache may answer such an open. The next one could then have the same registers and another path.
bool may_stay_on_node(const CallHead& call) {
    if (call.nr != SYS_open && call.nr != SYS_openat) return false;
    return !(call.args[call.nr == SYS_openat ? 2 : 1] & O_CREAT);
}

}  // namespace

bool CarriedCalls::add(const ThreadState& thread, const KeptReply* kept, const HomeCall* running) {
    Call call{.nr = static_cast<uint32_t>(thread.regs.orig_rax), .args = call_arguments(thread.regs)};
    auto stands_in = [&](uint32_t nr, const CallArgs& args) {
        return restarts(thread.regs) && nr == call.nr && without_time_out(nr, args) == without_time_out(nr, call.args);
    };
    if (running) {
        if (!stands_in(running->nr, running->guest)) return false;
        call.state = State::running;
    } else if (kept && (thread.call != 0 || kept->made_again)) {
        if (!stands_in(kept->nr, kept->args)) return kept->restart != 0;
        call.reply = *kept;
        if (!kept->restart) call.state = State::over;
    } else if (!restarts(thread.regs)) {
        return true;
    }
    calls_[thread.tid] = std::move(call);
    return true;
}

bool CarriedCalls::is_repeated(const CallHead& head) {
    auto found = calls_.find(head.tid);
    if (found == calls_.end()) return false;
    auto& call = found->second;
    // The node asks for the offset before it writes to an exported file. It makes no such write by itself meanwhile.
    bool is_probe = head.nr == SYS_lseek && class_of(head.nr, head.args) == CallClass::repeatable;
    if (is_probe && class_of(call.nr, call.args) == CallClass::writes && head.args[0] == call.args[0]) return false;
    return std::exchange(call.state, State::over) == State::awaited && !has_met_signal_ && call.nr == head.nr &&
           without_time_out(head.nr, head.args) == without_time_out(call.nr, call.args) && !may_stay_on_node(head);
}

void CarriedCalls::on_one_way_call(HomeTid tid) {
    if (auto found = calls_.find(tid); found != calls_.end() && found->second.state == State::awaited)
        found->second.state = State::over;
}

void CarriedCalls::start(HomeTid tid) { calls_.at(tid).state = State::running; }

void CarriedCalls::finish(HomeTid tid, KeptReply reply) {
    auto& call = calls_.at(tid);
    call.state = reply.restart ? State::awaited : State::over;
    call.reply = std::move(reply);
}

void CarriedCalls::on_signal() { has_met_signal_ = true; }

bool CarriedCalls::is_running(HomeTid tid) const {
    auto found = calls_.find(tid);
    return found != calls_.end() && found->second.state == State::running;
}

bool CarriedCalls::has_far_reaching_call() const {
    return std::ranges::any_of(calls_, [](const auto& each) {
        const auto& call = each.second;
        return call.state == State::running && !stays_with_its_descriptor(call.nr) &&
               class_of(call.nr, call.args) != CallClass::repeatable;
    });
}

std::optional<KeptReply> CarriedCalls::reply_of(HomeTid tid) const {
    auto found = calls_.find(tid);
    return found == calls_.end() ? std::nullopt : found->second.reply;
}

}  // namespace omx
