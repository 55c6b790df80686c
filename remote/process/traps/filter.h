// The guests' seccomp filter, made from the table (protocol/syscalls/table.h) and from nothing else:
// rows placed `local` are let through, calls that make or replace a process stop for ptrace (their registers may have
// to be rewritten), everything else, unknown numbers included, is a notification to the worker.
#pragma once
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include <cstdint>
#include <linux/filter.h>
#include <vector>

namespace omx {

// With this as its fourth argument a guest can make a userfaultfd for the worker, close it and add a filter, and a snapshot can
// name itself. The guest cannot use that userfaultfd, because its ioctls run at home.
constexpr uint64_t kWorkersOwnCall = 0x9d3c'51e7'a0b4'68f2;
constexpr uint32_t kUserfaultFlags = 02000001;  // O_CLOEXEC | UFFD_USER_MODE_ONLY
constexpr uint32_t kAddedFilterFlags = 5;       // SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_SPEC_ALLOW

using FilterProgram = std::vector<sock_filter>;

// Makes the program by libseccomp, as a binary tree: its cost grows with the logarithm of the number of rows.
// With `folds_cpus`, getcpu and rseq are notifications too (cpu_numbering.h), but for an rseq whose signature has this mark.
constexpr uint64_t kOurOwnRseq = 0x9e3779b9'00000000;
// With `uses_stops`, marked ptrace stops take the place of notifications (call_stops.h).
Result<FilterProgram> build_filter(bool folds_cpus = false, bool uses_stops = false);

}  // namespace omx
