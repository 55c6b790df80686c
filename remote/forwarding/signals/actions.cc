// What a process does at signals (sigaction(2)). Both kernels know it: home's decides what a signal means, the node's runs the handler.
#include <sys/syscall.h>

#include <algorithm>
#include <cstring>

#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/links/home/one_way_calls.h"

namespace omx {

namespace {
bool has_handler(const SignalAction& action) { return action.handler > 1; }          // neither SIG_DFL nor SIG_IGN

// Stands in for the guest's memory, which may vanish between two reads. Home accepts no one-way call that would fail.
class ActionCopy : public GuestMemory {
public:
    explicit ActionCopy(const SignalAction& action) : action_(action) {}
    size_t read(GuestAddr, std::span<std::byte> out) override {
        auto bytes = std::min(out.size(), sizeof action_);
        std::memcpy(out.data(), &action_, bytes);
        return bytes;
    }
    size_t write(GuestAddr, View) override { return 0; }
    size_t writable(GuestAddr, size_t) override { return 0; }

private:
    SignalAction action_;
};
}  // namespace

// Home's half of an action can't fail where ours doesn't, and who could know of it hears that behind home: so nobody waits for that.
// But SIGTRAP is no signal as others to a deputy.
bool SignalMasks::tells_action(Thread& t, const CallArgs& args) {
    auto& p = *t.process;
    auto signal = static_cast<int>(args[0]);
    bool is_plain = signal >= 1 && signal <= 64 && signal != SIGKILL && signal != SIGSTOP && signal != SIGTRAP && args[3] == sizeof(uint64_t);
    if (!p.may_tell || !t.may_run_ahead() || !is_plain || !args[1] || p.frozen) return false;
    SignalAction action;
    p.memory.through(t.tid);
    if (!read_object(p.memory, args[1], action) || !tell_action(t, signal, action)) return false;
    note_handler(t, args);
    return true;
}

bool SignalMasks::tell_action(Thread& t, int signal, const SignalAction& action, bool used_up) {
    OneWayCall call{t.tid, SYS_rt_sigaction, {static_cast<uint64_t>(signal), kUserStart, 0, sizeof(uint64_t), 0, used_up}};
    Writer w(call.body);
    ActionCopy copy(action);
    if (!encode_call(t.tid, call.nr, call.args, copy, w)) return false;
    one_way_.tell_later(std::move(call));
    t.told++;
    return true;
}

// Home's half has made this rt_sigaction, and ours follows.
void note_handler(GuestThread& t, const CallArgs& args) {
    auto& p = *t.process;
    SignalAction action;
    if (!args[1]) return;
    int signal = static_cast<int>(args[0]);
    p.handlers.erase(signal);
    p.memory.through(t.tid);
    if (!read_object(p.memory, args[1], action)) return;
    if (has_handler(action)) p.handlers[signal] = {.action = action, .set_by = t.tid, .set_at = t.call_site};
    else if (action.handler || ignored_by_default(signal))         // the kernel forgets them, too
        std::erase_if(p.signals, [&](auto& s) { return s.info.si_signo == signal; });
}

void note_handlers(GuestProcess& p, const Image& image) {
    p.read_signals |= image.handled;
    for (int signal = 1; auto& action : image.actions) {
        if (has_handler(action)) p.handlers[signal] = {.action = action};
        signal++;
    }
}

// A rollback restores a handler from the checkpoint's image. The kernel accepts addresses that an image must not have.
void report_handlers(const GuestProcess& p, Image& image) {
    for (const auto& [signal, handler] : p.handlers)
        if ((image.handled & bit(signal)) && is_valid_action(handler.action))
            image.actions.at(static_cast<size_t>(signal - 1)) = handler.action;
}

// The thread stands in front of a handler that was for once (SA_RESETHAND). Home isn't told while another
// thread may be setting a new one: to take a signal for handled does less harm than to take it for deadly.
void SignalMasks::use_up_handler(Thread& t, int signal) {
    auto& p = *t.process;
    auto used = p.handlers.at(signal);
    auto may_set_one = [&](pid_t tid) {
        auto& other = *guests_.thread(HomeTid(tid));
        return &other != &t && (other.call.current().nr == SYS_rt_sigaction || (other.tid == used.set_by && other.call_site == used.set_at));
    };
    if (signal == SIGTRAP || std::ranges::any_of(p.threads, may_set_one) || TaskStatus(t.tid).mask("SigCgt") & bit(signal)) return;
    p.handlers.erase(signal);
    used.action.handler = 0;
    tell_action(t, signal, used.action, true);
}

}  // namespace omx
