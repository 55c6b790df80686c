// Finds where the C library of a static program makes the system call sched_setaffinity.
#pragma once
#include <string_view>
#include <vector>

#include "protocol/base/types.h"

namespace omx {

constexpr size_t kMostPinningCalls = 16, kLongestPinningCall = 16;

using FileOffsets = std::vector<uint64_t>;

// If the code begins with such a call, gives its instructions before `syscall`. They work at any address.
std::string_view setup_of_pinning_call(std::string_view code);
// A dynamic program has none, nor has a file without section headers.
FileOffsets pinning_calls_in(int executable);
// For a static program that is stopped behind its exec.
std::vector<uint64_t> code_addresses_of(HomePid, const FileOffsets&);
// Makes the pages of these calls the process's own, so that changing them waits for no file server. It may block.
void copy_pages_of_pinning_calls(HomePid, const FileOffsets&);

}  // namespace omx
