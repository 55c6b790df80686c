// How `omxsup jobs` shows jobs. It does no I/O.
#pragma once
#include <map>

#include "protocol/base/json.h"
#include "supervisor/job/history/job_record.h"

namespace omx {

// What a job is doing now.
struct JobActivity {
    uint64_t running = 0, waiting = 0;
    std::vector<std::string> places;
    double cpus = 0;
    uint64_t exposed = 0, exposed_cpu_ms = 0;   // Of the guests that would be lost with their nodes.
    std::map<std::string, uint64_t> silent_ms;  // By node, for those that do not answer.
};

struct ShownJob {
    JobRecord record;
    std::string user;
    std::optional<JobActivity> activity;  // Empty if it has ended.
};

// A width of 0 cuts no command line.
std::string table_of_running(const std::vector<ShownJob>&, bool with_user, size_t width);
std::string table_of_ended(const std::vector<ShownJob>&, size_t width);
std::string job_in_full(const ShownJob&);
Json json_of(const ShownJob&);

}  // namespace omx
