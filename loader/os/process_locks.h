// Questions about another process that need one of its locks: most files of /proc/PID, kcmp, and on newer kernels the
// links of /proc/PID. A process holds those locks in execve and munmap while it waits for a file server. So once a
// server has been seen, a thread of its own asks, and the caller gives up when that thread is stuck
// (docs/internals/file-servers.md).
#pragma once
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "protocol/base/types.h"

namespace omx {

// `ask` may outlive this call, so it must own what it uses. Nothing: the process holds its lock.
std::optional<std::string> ask_unless_locked(HomeTid about, std::function<std::string()> ask);
// The same, but always on a thread.
std::optional<std::string> ask_on_thread(HomeTid about, std::function<std::string()> ask);
// As ask_unless_locked, for an answer of any type.
template <class Find>
std::optional<std::invoke_result_t<Find>> find_unless_locked(HomeTid about, Find find) {
    auto found = std::make_shared<std::invoke_result_t<Find>>();
    if (!ask_unless_locked(about, [found, find = std::move(find)] { return *found = find(), ""; })) return std::nullopt;
    return std::move(*found);
}
// The text of /proc/TID/NAME. It is empty if the thread is gone or holds its lock.
std::string read_unless_locked(HomeTid, const std::string& name);
// The same for the target of a link.
std::string read_link_unless_locked(HomeTid, const std::string& name);
// How many questions have been given up. A search that must be complete compares this before and after.
uint64_t unanswered_questions();

}  // namespace omx
