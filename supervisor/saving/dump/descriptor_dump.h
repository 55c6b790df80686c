// The descriptors of a frozen job. It finds which of them share an open file and which lead out of the job, and refuses
// those that a restore could not bring back.
#pragma once
#include "supervisor/saving/dump/file_contents.h"
#include "supervisor/saving/dump/outside_holders.h"
#include "supervisor/saving/freeze/freeze_requests.h"

namespace omx {

enum class StreamsState : uint8_t { open, hung_up };

// Fills in the job's open files and terminal, and the descriptors of its processes.
Result<StreamsState> dump_descriptors(SavedJob&, const StandardStreams& at_its_start, FileContents&,
                                      const OutsideHolders&);

}  // namespace omx
