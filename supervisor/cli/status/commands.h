// `omxsup nodes` and `omxsup why`.
#pragma once
#include <sys/types.h>

#include <string>
#include <vector>

namespace omx {

class Json;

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

struct NodeRow;
// This machine comes first.
void sort_nodes(std::vector<NodeRow>&);
Json json_of(const std::vector<NodeRow>&);

}  // namespace omx
