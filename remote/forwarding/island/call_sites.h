// The system call sites of a guest that can be rewritten to go over its island, and the code that replaces them
// (docs/internals/island.md#rewriting-a-call-site).
#pragma once
#include "protocol/base/types.h"
#include "protocol/syscalls/guest_memory.h"
#include "remote/process/state/island_state.h"

namespace omx {

constexpr uint64_t kSiteSurroundings = 4096;       // bytes before and behind a site to look at

// The site of the system call instruction at `call`, if it has a known shape and no jump nearby leads into it. `code` holds
// the guest's memory from `start` on.
std::optional<CallSite> find_site(View code, GuestAddr start, GuestAddr call);
std::optional<CallSite> find_site(GuestMemory&, GuestAddr call);

// The jump that is put there, the door that it leads to, and the stub behind that.
Bytes site_jump(unsigned index);
Bytes site_door(unsigned index, const CallSite&);
Bytes site_stub(unsigned index, const CallSite&);

GuestAddr stub_address(unsigned index);
GuestAddr door_address(unsigned index);

}  // namespace omx
