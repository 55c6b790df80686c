// The operations by which a deputy keeps and serves remote memory (docs/internals/remote-memory.md). All state is in
// the deputy, so it follows a fork and a change of supervisor.
#pragma once
#include "loader/image/remote_regions.h"
#include "supervisor/process/records/deputies.h"

namespace omx::remote_window {

using Ops = std::vector<SlotOp>;

// Both make a second mapping of the same memory, so an aborted migration has nothing to move back.
Ops map_in(const Image&);
Result<Ops> map_back(const Image&);

// The result is that of the last operation for a futex call, and else that of the first.
Ops carry_out(DeputyThread&, const remote_memory::Access&);
remote_memory::Value old_content(DeputyThread&, const remote_memory::Access&);

// As Access::robust_word, for a thread that is stopped at home.
Result<uint32_t> robust_word_of(HomeTid, const Image&);
// Has the kernel mark that mutex if the thread dies as its owner.
SlotOp guard_robust_word(DeputyThread&, uint32_t word);
// A guest that is lost may have taken a wake-up, or may owe one.
Ops wake_for_lost_guest(DeputyProcess&);

}  // namespace omx::remote_window
