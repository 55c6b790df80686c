// Placing by flags: calls whose arguments decide where they run, but whose buffers are the same for all of them.
#pragma once
#include "protocol/syscalls/table.h"
#include <csignal>
#include <functional>
#include <optional>
#include <sched.h>

namespace omx {

Placement place_mmap(const CallArgs&);
// The mlock family, and mmap that does both: home only says how much of its memory the process may lock.
bool locks_memory(uint32_t nr, const CallArgs&);
// Whether deputy and guest do a part of it each: neither can leave the other in the middle of it.
bool has_two_halves(uint32_t nr, const CallArgs&);
// Whether it only waits until something happens, which may be a signal's handler: whatever it waits for, EINTR is an answer,
// also if it had not quite begun. Without a time it doesn't wait; `takes_time` is asked of one that is in memory.
bool only_waits(uint32_t nr, const CallArgs&, const std::function<bool(uint64_t address)>& takes_time);
// The same of locks on files; but these are waited for again behind a handler that restarts calls.
bool waits_for_lock(uint32_t nr, const CallArgs&);
// Whether it may wait under a mask of signals that is not its thread's.
inline bool has_own_mask(uint32_t nr) { return row_of(nr).mask_argument >= 0; }
// Until one of them ends or stops: not if it only looks.
bool waits_for_children(uint32_t nr, const CallArgs&);
// Whether it waits for the very child of which a signal tells: then it returns with that child, and natively no handler's
// flags make it EINTR. Of a group's children nobody knows which are meant; they are taken to be.
bool waits_for_child(uint32_t nr, const CallArgs&, const siginfo_t&);
// Namespaces of its own that a process may have while it is away: what they hold it asks of home. Not those of process
// numbers and of clocks, for which its node's kernel answers.
inline constexpr uint64_t kNamespacesOfHome =
    CLONE_NEWNS | CLONE_NEWCGROUP | CLONE_NEWUTS | CLONE_NEWIPC | CLONE_NEWUSER | CLONE_NEWNET;
inline constexpr uint64_t kNamespacesOfTheNode = CLONE_NEWPID | CLONE_NEWTIME;
inline constexpr std::string_view kOwnNumbers = "the node's kernel would tell it other process numbers or clocks";
Placement place_clone(const CallArgs&);
Placement place_unshare(const CallArgs&);
Placement place_setns(const CallArgs&);
inline constexpr uint32_t kBarrierRegistrations = 0x154;           // all MEMBARRIER_CMD_REGISTER_…
Placement place_futex(const CallArgs&);
Placement place_membarrier(const CallArgs&);
Placement place_personality(const CallArgs&);
Placement place_itimer(const CallArgs&);
Placement place_clock_gettime(const CallArgs&);
Placement place_clock_nanosleep(const CallArgs&);
Placement place_clock_getres(const CallArgs&);
Placement place_get_robust_list(const CallArgs&);
Placement place_if_set(const CallArgs&);
Placement place_get_mempolicy(const CallArgs&);
Placement place_mbind(const CallArgs&);
Placement place_sendto(const CallArgs&);
Placement place_sendmsg(const CallArgs&);
Placement place_sendmmsg(const CallArgs&);
Placement place_xattr_args(const CallArgs&);

// The arguments of read, write and their kin.
struct FileTransfer {
    bool writes = false, has_vectors = false;
    std::optional<uint64_t> offset;      // Empty if it uses the file's own.
    uint64_t flags = 0;
    static std::optional<FileTransfer> of(uint64_t nr, const CallArgs&);
};
// MSG_DONTWAIT and the like. It is 0 for a call that has none.
uint64_t message_flags_of(uint64_t nr, const CallArgs&);

}  // namespace omx
