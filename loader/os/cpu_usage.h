// What /proc says about the CPU use of single threads and processes.
#pragma once
#include <optional>
#include <string>
#include <vector>

#include "protocol/base/types.h"

namespace omx {

// The whole file, or nothing if it cannot be read.
std::string read_proc_file(const std::string& path);

// The entries of a file such as "cmdline" in /proc/PID.
std::vector<std::string> records_of(HomePid, std::string_view file, char separator = '\0');
// As the process has got it at its exec. Empty if it has none.
std::string variable_of(HomePid, std::string_view name);

struct ThreadTimes {
    double running_s = 0;
    double waiting_s = 0;  // On a run queue.
};
// Empty if the thread has ended, or if the kernel keeps no scheduler statistics.
std::optional<ThreadTimes> thread_times(HomePid, HomeTid);

// Empty if the thread has ended.
std::string thread_stat_text(HomePid, HomeTid);
// From the text of a stat file: it runs, or waits for a CPU.
bool is_runnable(std::string_view stat);

// Of all its threads. Some may be missing while others end (proc(5)).
std::vector<HomePid> children_of(HomePid);

}  // namespace omx
