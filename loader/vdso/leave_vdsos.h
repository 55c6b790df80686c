// The functions by which a process reads clocks without a system call: this kernel's vDSO, which stays on its machine, and
// ours in front of it, which keeps what it has read there in registers. Only getrandom may take long. Whoever is to move, or
// is to be interrupted by a handler that may return elsewhere, runs until it is out.
#pragma once
#include "loader/os/address_gaps.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include <cstdint>
#include <optional>
#include <span>
#include <sys/user.h>

namespace omx {

// Where they are in a process. The same for all that share its memory or were forked from it, until one moves or executes.
struct Vdsos {
    AddressRange machines, ours;               // empty: it has none
    // A system call made there is the end of what matters: nobody steps into one, it may take long.
    bool hold(const user_regs_struct&) const;
};
Vdsos vdsos_of(HomeTid);

// Threads that are to move. They must be in a stop, and are in one afterwards. True: one may have run code of its own, but no
// system call.
Result<bool> step_out_of_vdsos(std::span<const HomeTid>, const Vdsos&);

// Of a thread that stands at a signal's delivery, with these registers. nullopt: the thread isn't there, a handler may run.
// Else it has run on, and the signal will be delivered anew when it is resumed. At another one's delivery it stands now: it
// is that one's turn first; 0: at none's; kEnds: it is being killed, let waitpid tell.
constexpr int kEnds = -1;
std::optional<int> step_out_before_handler(HomeTid, int signal, user_regs_struct, const Vdsos&);

// The same for a real-time signal, which would fall behind later ones if it were queued again. Afterwards the thread still
// stands at that signal's delivery. False: it is being killed.
bool step_out_keeping_signal(HomeTid, user_regs_struct, const Vdsos&);

}  // namespace omx
