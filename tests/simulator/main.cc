// Prints the figures of load balancing, from the seed in $OMXSUP_TEST_SEED.
#include <charconv>

#include "tests/simulator/comparison.h"
#include "tests/simulator/costs.h"
#include "tests/simulator/task_stream.h"

using namespace omx::sim;

namespace {

int usage() {
    std::fputs("usage: simulate costs|lab\n       simulate compare[-mixed] NODES    (from 10 to 100000)\n", stderr);
    return 2;
}

// The rate of a wide job's tasks, relative to that on home's 8 CPUs alone.
void print_lab_speedups() {
    constexpr unsigned kHomeCpus = 8;
    struct Row {
        const char* name;
        Program task;
        double link_bytes_per_s = kLinkBytesPerS;
    };
    constexpr Program kCompile{.work_s = 2, .memory_bytes = 200e6, .calls_per_cpu_s = 250, .bytes_per_cpu_s = 250e3};
    constexpr Program kRun{.work_s = 30, .memory_bytes = 500e6, .calls_per_cpu_s = 10, .bytes_per_cpu_s = 30e3};
    constexpr Program kFilter{.work_s = 2, .calls_per_cpu_s = 50, .bytes_per_cpu_s = 20e6};
    fmt::print("| job | 16 CPUs | 128 CPUs | 1,024 CPUs |\n|---|---|---|---|\n");
    for (const auto& row : {Row{"build", kCompile}, Row{"sweep", kRun}, Row{"compression", kFilter},
                            Row{"compression at 10 Gbit/s", kFilter, 10 * kLinkBytesPerS}}) {
        fmt::print("| {} |", row.name);
        for (unsigned cpus : {16, 128, 1024}) {
            std::vector<Machine> machines(cpus / kHomeCpus,
                                          {.cpus = kHomeCpus, .link_bytes_per_s = row.link_bytes_per_s});
            Scenario scenario(machines, base_seed());
            scenario.run_for(60);
            TaskStream tasks(scenario, 0, cpus, row.task);
            scenario.run_for(60);
            fmt::print(" {:.1f} |", tasks.rate_over(120) * row.task.work_s / kHomeCpus);
        }
        fmt::print("\n");
    }
}

}  // namespace

int main(int argc, char** argv) {
    std::vector<std::string_view> words(argv + 1, argv + argc);
    if (words.size() == 1 && words[0] == "costs") {
        print_costs(base_seed());
        return 0;
    }
    if (words.size() == 1 && words[0] == "lab") return print_lab_speedups(), 0;
    if (words.size() != 2 || (words[0] != "compare" && words[0] != "compare-mixed")) return usage();
    size_t nodes = 0;
    if (std::from_chars(words[1].begin(), words[1].end(), nodes).ptr != words[1].end()) return usage();
    if (nodes < 10 || nodes > 100'000) return usage();
    print_comparison(nodes, words[0] == "compare-mixed", base_seed());
    return 0;
}
