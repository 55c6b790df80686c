// Rewrites a guest's call sites and restores them. It moves stopped threads so that the program never sees one of them
// on its island (docs/internals/island.md).
#pragma once
#include "remote/process/records/guest.h"

namespace omx {

// The thread is stopped behind its call at that site.
void rewrite_site(Guests&, GuestThread&, uint64_t site);
// Must see each stop, before anything else looks at the thread's address.
void follow_rewritten_site(GuestThread&);
// All threads are at rest.
void restore_sites(Guests&, GuestProcess&);

// False if the thread first has to take a trap that its island has caused.
bool leave_island(GuestThread&);
// The same at a delivery stop. True if the island has caused the signal, so that it must not be delivered.
bool island_holds_back(GuestThread&, int signal, const siginfo_t&, user_regs_struct&);
// A handler is about to run. It may unwind the stack, or return after a migration.
void hide_stub_from_handler(GuestThread&, user_regs_struct&);
// The thread is held in rt_sigreturn, and its frame may lead into a rewritten site.
void watch_return_from_handler(GuestThread&);
// The thread has begun a call. If that is the rest of a transfer, its frame may lead into such a site too.
void watch_return_from_rest(GuestThread&);

}  // namespace omx
