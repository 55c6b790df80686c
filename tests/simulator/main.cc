// Prints the figures of load balancing, from the seed in $OMXSUP_TEST_SEED.
#include <charconv>

#include "tests/simulator/comparison.h"
#include "tests/simulator/costs.h"
#include "tests/simulator/scenario.h"

using namespace omx::sim;

namespace {

int usage() {
    std::fputs("usage: simulate costs\n       simulate compare[-mixed] NODES    (from 10 to 100000)\n", stderr);
    return 2;
}

}  // namespace

int main(int argc, char** argv) {
    std::vector<std::string_view> words(argv + 1, argv + argc);
    if (words.size() == 1 && words[0] == "costs") {
        print_costs(base_seed());
        return 0;
    }
    if (words.size() != 2 || (words[0] != "compare" && words[0] != "compare-mixed")) return usage();
    size_t nodes = 0;
    if (std::from_chars(words[1].begin(), words[1].end(), nodes).ptr != words[1].end()) return usage();
    if (nodes < 10 || nodes > 100'000) return usage();
    print_comparison(nodes, words[0] == "compare-mixed", base_seed());
    return 0;
}
