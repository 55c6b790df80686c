// A guest can be stopped at any instruction of its island. What it then means, by its registers and the island's data.
#pragma once
#include "loader/island/island.h"
#include "protocol/base/bytes.h"
#include <optional>
#include <sys/user.h>

namespace omx {

// A site that has been rewritten. Its index among them is that of its stub.
struct CallSite {
    static constexpr uint64_t kCallBytes = 2;

    uint64_t address = 0;
    uint64_t call = 0;                            // The address of its system call instruction.
    Bytes original;
    bool is_gone = false;                         // Its code has been unmapped, and the address may mean something else.

    uint64_t lead() const { return call - address; }
    uint64_t behind_call() const { return call + kCallBytes; }
    uint64_t end() const { return address + original.size(); }
    // No thread may continue there while the site is rewritten.
    bool covers(uint64_t rip) const { return rip > address && rip < end(); }
};

bool is_on_island(uint64_t address);              // its data and stack, too
bool in_island(const user_regs_struct&);          // its code or a stub

struct WayOut {
    user_regs_struct regs;
    bool has_lock = false;                        // which must be released for it
};
// For a thread on its way from a site to the end of its call. It stands behind the stub's system call if the call is committed.
// Otherwise it stands in front of that, or in front of the site if it had not reached the stub.
std::optional<WayOut> way_out(const user_regs_struct&, std::span<const CallSite>, const omx_island_data&, const omx_island_frame&);

// For a thread at or behind the system call in a stub: where it would stand in the program's own code.
std::optional<uint64_t> place_in_program(uint64_t rip, std::span<const CallSite>);
// The reverse, for the addresses in front of and behind a site's system call.
std::optional<uint64_t> place_in_stub(uint64_t rip, std::span<const CallSite>);
// The same for a stopped thread, unless it is in the middle of the site's jump.
std::optional<uint64_t> place_in_stub(const user_regs_struct&, std::span<const CallSite>);
// The same for a thread that has run into a site's int3.
std::optional<uint64_t> place_after_trap(uint64_t rip, std::span<const CallSite>);
// A thread that continued there would run a part of a site's jump, and meet no int3.
bool is_unguarded(uint64_t rip, std::span<const CallSite>);

}  // namespace omx
