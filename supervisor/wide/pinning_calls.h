// Finds where the C library of a static program makes the system call sched_setaffinity.
#pragma once
#include <string_view>
#include <vector>

#include "protocol/base/types.h"

namespace omx {

// mov $203, %eax; syscall
constexpr std::string_view kPinningCall("\xb8\xcb\0\0\0\x0f\x05", 7);
constexpr size_t kMostPinningCalls = 16;

using FileOffsets = std::vector<uint64_t>;

// A dynamic program has none, nor has a file without section headers.
FileOffsets pinning_calls_in(int executable);
// For a static program that is stopped behind its exec.
std::vector<uint64_t> code_addresses_of(HomePid, const FileOffsets&);
// Makes the pages of these calls the process's own, so that changing them waits for no file server. It may block.
void copy_pages_of_pinning_calls(HomePid, const FileOffsets&);

}  // namespace omx
