// Writes a job's messages and reports. A local output is written at once. A packed one (packed_output.h) is
// written by a file thread, in the order of the calls. If that fails, the thread says so on `messages`.
#pragma once
#include <chrono>
#include <functional>
#include <optional>
#include <span>

#include "protocol/base/result.h"

namespace omx {

// The error begins with `failure`.
Status write_output(int output, std::string_view text, std::string_view failure, int messages);
void write_message(int messages, std::string_view text);
// As StatsFile does, for a packed output.
Status write_packed_stats(int output, const std::string& report, bool is_final, int messages);

// Runs `done` in the loop when all that any supervisor has given to these outputs so far is written, or when the
// patience is over. False if there is nothing to wait for; then it is not run.
bool after_outputs(std::span<const int> outputs, std::optional<std::chrono::seconds> patience,
                   std::function<void()> done);

// Waits until this supervisor's part is written. It must trace nothing any more.
void await_own_outputs();

}  // namespace omx
