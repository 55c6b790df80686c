// Keeps the node from holding an offset that a protected program shares with another guest.
#pragma once
#include "protocol/metadata/messages.h"

namespace omx {

class ProcessTable;

// The node keeps an open file's offset across an exec, and tells home only where all its users have left it. A rollback
// of one of them would then skip what that one has read. So this ends the list of descriptors before the first such
// file, which makes a node of any release hand the offset back to home.
void withhold_shared_offsets(cache::ProgramState&, const ProcessTable&);

}  // namespace omx
