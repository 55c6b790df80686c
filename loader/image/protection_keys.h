// Protection keys (pkeys(7)). Which ones a process has, and which mapping has which, is its kernel's knowledge; what a thread may do with
// each travels in its extended state (PKRU). V8 keeps its code and tables behind such keys wherever the CPU has them.
//
// Nobody can ask for a key by its number. So a process that is built up takes all that there are, and gives back those it didn't have.
#pragma once
#include "loader/image/image.h"
#include "loader/image/system_call.h"

namespace omx {

// This machine's CPU has them, and its kernel uses them.
bool has_protection_keys();
// Whether it needs any but the one that a kernel takes by itself for what may only be executed.
bool uses_protection_keys(const Image&);

// One for each of the keys from 1 on. They change nothing, and fail: by ENOMEM if the process has that key, else by
// EINVAL.
SystemCalls asking_for_keys();
// Image::keys, from what they have returned (-errno).
uint16_t keys_told(std::span<const int64_t> results);

// Before its regions are mapped. Where it has keys already, some of these fail.
SystemCalls taking_all_keys(const Image&);
// When they are mapped.
SystemCalls giving_regions_their_keys(const Image&);
// Behind that. One fails if it is for the kernel's own key.
SystemCalls giving_back_other_keys(const Image&);

}  // namespace omx
