// rt_sigprocmask calls of a C library that go past the worker. While a library makes a thread, and when one ends, it blocks
// all signals and then puts back the mask that was there, which concerns nobody but the node's kernel (signal_masks.cc). Such a call
// site is rewritten to jump to a gate on the island (loader/island/island.h), which makes the call by itself if it sees that it
// is one of these, and else by notification. Gates use neither memory nor stack: any number of threads may be in one.
#pragma once
#include "loader/island/island.h"
#include "protocol/base/bytes.h"
#include "protocol/base/types.h"
#include <optional>
#include <set>
#include <vector>

namespace omx {

// `mov $14, %eax; syscall`, and there may be a `lea` between them that says where a constant mask lies.
struct MaskSite {
    GuestAddr start;
    Bytes original;
    std::optional<GuestAddr> constant;
    GuestAddr end() const { return start + original.size(); }
    // Where a handler may return to that has interrupted it, if it is rewritten meanwhile.
    bool middle(uint64_t rip) const { return rip > start.value && rip < end().value; }
};
// `code` holds memory of the guest from `start` on, `behind` is where its call returns to. nullopt: another shape, or something
// jumps into the middle of it.
std::optional<MaskSite> mask_site(View code, GuestAddr start, GuestAddr behind);

// The jump that is put there, what it leads to, and where that leads to if the call isn't the kernel's alone.
Bytes gate_jump(unsigned index);
Bytes gate(unsigned index, const MaskSite&);
Bytes gate_fall(unsigned index, const MaskSite&);
GuestAddr gate_address(unsigned index);
GuestAddr fall_address(unsigned index);

// Of a thread that stands at `rip`. nullopt: not in that gate.
enum class AtGate { before, behind };
std::optional<AtGate> at_gate(unsigned index, uint64_t rip);
bool in_gates(uint64_t rip);

// What the worker knows of a process's.
struct Gates {
    std::vector<MaskSite> built;                 // the index is the gate's
    std::set<uint64_t> seen;                     // returns of calls that could have gone by one
    // Returns of the clones that have made its threads, and of those threads' first calls: these must come by notification
    // (quick_threads.cc).
    std::set<uint64_t> makers, first;
    unsigned threads = 0;                        // made so far
    bool open = false, never = false;
    uint64_t mask = 0;                           // that they let through
};

}  // namespace omx
