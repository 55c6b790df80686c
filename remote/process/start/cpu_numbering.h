// Lets guests run on CPUs outside their affinity at home, without seeing those numbers (docs/admin/cpus.md). It owns
// what it has found out about the code of mapped files.
#pragma once
#include <map>

#include "loader/os/scheduling.h"
#include "remote/base/scheduling.h"
#include "remote/process/records/guest.h"

namespace omx {

constexpr std::string_view kNeedsRealCpuNumbers = "its restartable sequences need a CPU of its affinity";

// Whether machine code has the abort handler of a restartable sequence.
bool has_rseq_sections(View code);

class CpuNumbering {
public:
    explicit CpuNumbering(CpuNumbers homes) : homes_(homes) {}

    // Per-CPU data that rseq protects needs real numbers, so such a process is confined to its affinity.
    bool needs_real_numbers(const Image&, std::span<const int> files);
    bool needs_real_numbers(int file, uint64_t offset, uint64_t bytes);

    // For rseq and getcpu of a process that folds. None: only home can make that call.
    [[nodiscard]] std::optional<int64_t> answer(GuestThread&, uint32_t nr, const CallArgs&) const;

private:
    CpuNumbers homes_;
    std::map<std::array<uint64_t, 4>, bool> scanned_;  // By device, inode, offset and size.
};

// Schedules the thread as home does, as far as this node can. Its process must have its vDSO already.
void follow_scheduling(GuestThread&, const SchedulingHere&, const Scheduling& at_home);

// The C library then asks getcpu instead. False if the area cannot be written.
bool keep_rseq_unregistered(GuestThread&, RseqArea);

}  // namespace omx
