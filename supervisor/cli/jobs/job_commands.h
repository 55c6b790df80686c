// `omxsup jobs` and `omxsup cancel`. Each returns 0, or 125 after one line that says why.
#pragma once
#include <string>
#include <vector>

namespace omx {

struct JobsOptions {
    std::string job;  // Empty: a list.
    bool all = false, json = false;
};
int jobs_main(const JobsOptions&);

struct CancelOptions {
    std::vector<std::string> jobs;
    unsigned kill_after_s = 10;
};
int cancel_main(const CancelOptions&);

}  // namespace omx
