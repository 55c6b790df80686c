// `omxsup nodes` and `omxsup why`.
#pragma once
#include <sys/types.h>

#include <string>

namespace omx {

struct NodesOptions {
    bool json = false, cpus = false, allows_richer_cpus = false;
};
struct WhyOptions {
    pid_t pid = 0;
    bool json = false;
};

// Both return 0, or 125 after one line that says why.
int nodes_main(const NodesOptions&);
int why_main(const WhyOptions&);

}  // namespace omx
