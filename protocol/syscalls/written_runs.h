// Finds the bytes of a buffer that the kernel has written (docs/internals/forwarding.md).
#pragma once
#include <vector>

#include "protocol/base/bytes.h"
#include "protocol/syscalls/table.h"

namespace omx {

struct ByteRun {
    size_t offset = 0;
    size_t bytes = 0;
};

// `after` is the buffer as far as the kernel may have written it. The rules that compare need `before`, which is at
// least as long. The first `certain` bytes count as changed. The runs ascend and do not touch each other.
std::vector<ByteRun> written_runs(WrittenBytes, View after, View before = {}, size_t certain = 0);

constexpr bool needs_former_content(WrittenBytes rule) {
    return rule == WrittenBytes::changed || rule == WrittenBytes::all_if_changed;
}

// The kernel writes zeros into these fields when a signal ends the call.
constexpr bool is_cleared_by_signal(WrittenBytes rule) {
    return rule == WrittenBytes::poll_events || rule == WrittenBytes::child_info;
}

}  // namespace omx
