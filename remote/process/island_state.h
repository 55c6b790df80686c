// A guest can be stopped at any instruction of its island. What it then means, by its registers and the island's data.
#pragma once
#include "loader/island/island.h"
#include "protocol/base/bytes.h"
#include <optional>
#include <sys/user.h>

namespace omx {

// A site that has been rewritten. Its index among them is that of its stub.
struct CallSite {
    uint64_t address = 0;
    Bytes original;
};

bool is_on_island(uint64_t address);              // its data and stack, too
bool in_island(const user_regs_struct&);          // its code or a stub

struct WayOut {
    user_regs_struct regs;
    bool has_lock = false;                        // which must be released for it
};
// For a thread on its way from a site to the end of its call: it stands in front of the site again or, if the call is committed,
// at the comparison in the stub. After a fault it stands in front of the stub's system call.
std::optional<WayOut> way_out(const user_regs_struct&, std::span<const CallSite>, const omx_island_data&, const omx_island_frame&,
                              bool faulted);

// For a thread behind the system call in a stub: where it would stand in the program's own code.
std::optional<uint64_t> place_in_program(uint64_t rip, std::span<const CallSite>);
// The reverse, for a thread at `offset` in a site: the comparison in its stub.
std::optional<uint64_t> place_in_stub(uint64_t rip, uint64_t offset, std::span<const CallSite>);

}  // namespace omx
