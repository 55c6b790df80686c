// What the worker knows of its guests' masks, and which changes of them are nobody's business but the node's kernel's.
#include "remote/forwarding/signals/signal_masks.h"

#include "protocol/base/masks.h"
#include "remote/process/records/guest_registry.h"

namespace omx {

static std::optional<uint64_t> mask_to_be(GuestThread&, const CallArgs&);

// A C library, or a language's runtime, blocks every signal, its own too, while it makes a thread or a process or ends
// one, and then puts back the mask that was there. Nobody looks at pending signals or waits for one in between, so home
// needs no word of it: what comes meanwhile is pending here, and handled at the end. A mask that a program has chosen
// is told (F2).
bool hides_from_signals(const GuestThread& t) { return is_a_librarys(t.mask); }

// True: the node's kernel does this rt_sigprocmask alone.
bool mask_stays_here(GuestThread& t, const CallArgs& args) {
    if (args[3] != sizeof(uint64_t)) return false;
    auto mask = mask_to_be(t, args);
    if (!mask || (*mask != t.mask_at_home && !is_a_librarys(*mask)) || (t.mask_at_home & ~*mask)) return false;
    t.mask = *mask;
    return true;
}

// Blocking more needs no answer: the link keeps the order.
void SignalMasks::tell_mask(Thread& t) {
    bool has_more = std::exchange(t.more_signals, false);
    if (!has_more && t.mask == t.mask_at_home) return;
    t.mask_at_home = t.mask;
    link_.send(FrameType::mask, 0, MaskFrame{t.tid, t.mask});
}

// Home's half has made this rt_sigprocmask, and ours follows.
void follow_mask(GuestThread& t, const CallArgs& args) {
    if (auto mask = mask_to_be(t, args)) t.mask = t.mask_at_home = *mask;
}

// By the arguments of an rt_sigprocmask. nullopt: it doesn't set it.
static std::optional<uint64_t> mask_to_be(GuestThread& t, const CallArgs& args) {
    uint64_t set = 0;
    GuestAddr at(args[1]);
    auto& memory = t.process->memory;
    memory.through(t.tid);
    if (at.null() || memory.read(at, std::as_writable_bytes(std::span(&set, 1))) != sizeof set) return std::nullopt;
    switch (static_cast<int>(args[0])) {
        case SIG_BLOCK: return (t.mask | set) & ~kNeverBlocked;
        case SIG_UNBLOCK: return t.mask & ~set;
        case SIG_SETMASK: return set & ~kNeverBlocked;
        default: return std::nullopt;
    }
}

void SignalMasks::join(GuestRegistry& registry) {
    registry.add({.forget = [](Process& p, ProgramEnd) { p.handlers.clear(); }});
}

}  // namespace omx
