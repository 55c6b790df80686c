// `omxsup restore`.
#pragma once
#include "supervisor/base/options/run_options.h"

namespace omx {

struct RestoreOptions {
    std::string file;
    bool is_info = false, json = false, truncates_outputs = false, stops_saving = false;
    std::vector<std::string> accepted;
    RunOptions job;
};
// Ends as the job does, or returns 125 after saying why the job has not begun.
int run_command(const RestoreOptions&);

}  // namespace omx
