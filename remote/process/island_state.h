// A guest can be stopped at any instruction of its island. What it then means, by its registers and the island's data.
#pragma once
#include "loader/island/island.h"
#include <sys/user.h>

namespace omx {

bool is_on_island(uint64_t address);              // its data and stack, too
bool in_island(const user_regs_struct&);
// The island has not handed it back to its own code yet, so its call can begin anew.
bool is_in_island_call(const user_regs_struct&);
unsigned stub_index(const user_regs_struct&, const omx_island_data&);       // of the site the call came from

// The registers with which the guest stands before its call: at the site, where a signal may be delivered as natively.
// `frame` is what data.frame points to; not read (and not valid) where the code has not got so far.
bool needs_frame(const user_regs_struct&);
user_regs_struct before_call(const user_regs_struct&, const omx_island_data&, const omx_island_frame* frame, uint64_t site);

// The registers with which it makes the call by notification.
user_regs_struct call_by_notification(const user_regs_struct&, const omx_island_data&, const omx_island_frame&);

}  // namespace omx
