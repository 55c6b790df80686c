// The system calls that ask for an image's address space and rebuild it, on a node and at home.
#pragma once
#include <sys/prctl.h>

#include "loader/image/image.h"
#include "loader/image/system_call.h"
#include "loader/os/address_gaps.h"

namespace omx {

constexpr uint64_t kGuardInstall = 102;  // MADV_GUARD_INSTALL, Linux 6.13

// Maps the region's file by the descriptor `fd`, or private anonymous memory if that is -1. Anonymous pages that are
// `in_place` stay, and only get the protection.
SystemCalls mapping_region(const Region&, uint32_t prot, int fd, const AddressGaps& in_place = {});
SystemCall protecting_region(const Region&, uint32_t prot);
// Its advice and its locks.
SystemCalls calls_for_traits(const Region&);
// This must follow the restore's last mapping, which would be locked too.
SystemCalls locking_future_memory(const Image&);
// For PR_SET_MM_MAP. It changes neither the auxv nor the program's file.
prctl_mm_map layout_for_kernel(const MmFields&);

// The kernel refuses a membarrier to a process that has not registered for it, and .NET and liburcu die of that. A
// deputy registers whenever its guest does.
SystemCalls asking_for_barriers();
uint32_t barriers_told(std::span<const int64_t> results);
// Those, the end of the heap, and the protection keys.
SystemCalls asking_about_memory();
void note_memory_answers(Image&, std::span<const int64_t> results);

}  // namespace omx
