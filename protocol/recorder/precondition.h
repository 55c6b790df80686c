// Preconditions of code that a job depends on. An abort would lose that job for certain, so a violation is only
// recorded. It fails any test.
#pragma once
#include <sys/types.h>

namespace omx {

// Returns `holds`. `id` is the thread or process in question, or 0.
bool expect_at_line(bool holds, pid_t id, unsigned line);

}  // namespace omx

// Yields the condition, so that the caller can give up: if (!OMX_EXPECT(thread.is_stopped(), tid.value)) return;
#define OMX_EXPECT(condition, id) ::omx::expect_at_line(static_cast<bool>(condition), (id), __LINE__)
