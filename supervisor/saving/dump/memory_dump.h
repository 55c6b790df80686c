// The address space of a frozen process, for a save.
#pragma once
#include "loader/dump/captured_memory.h"
#include "supervisor/saving/dump/file_contents.h"
#include "supervisor/saving/dump/outside_holders.h"

namespace omx {

// Fails if no mapping of that kind is saved.
Status check_mapping(const MapsEntry&, bool includes_secrets);

class MemoryDump {
public:
    // Completes the process's image with its regions. The error says what cannot be saved.
    static Result<MemoryDump> plan(SavedProcess&, const Ranges& holes, FileContents&, OutsideHolders&,
                                   bool includes_secrets);
    Status write(SavedProcess&, SaveWriter&, TransferMeter&) const;

private:
    Status add(MapsEntry, Region, HomeTid, bool is_code, FileContents&, OutsideHolders&);
    void add_region(Region, RegionKind, std::optional<uint32_t> object = {}, bool is_read_whole = false);

    CapturedMemory memory_;
    Ranges holes_;
    uint64_t vdso_copy_at_ = 0;
};

}  // namespace omx
