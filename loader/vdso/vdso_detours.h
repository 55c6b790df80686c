// Who has run at home before it leaves keeps pointers into home's vDSO: glibc looks its functions up once. So a copy of
// that vDSO travels, in which each function leads to ours (vdso/vdso.S), which lies right in front of it, where the
// kernel's data pages were.
#pragma once
#include "protocol/base/bytes.h"
#include <cstdint>
#include <optional>
#include <string_view>

namespace omx {

// `machines`: the bytes of a kernel's vDSO. `ours_below`: how many bytes in front of it ours begins.
Bytes vdso_with_detours(View machines, uint64_t ours_below);
// The offset of a function's detour, if these bytes begin with such a copy.
std::optional<uint64_t> find_detour(View copy, uint64_t ours_below, std::string_view name);

}  // namespace omx
