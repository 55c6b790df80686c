#include <doctest/doctest.h>
#include <fstream>
#include <unistd.h>

#include "loader/os/memory_left.h"

using namespace omx;
namespace fs = std::filesystem;

namespace {
struct Machine {
    fs::path root = fs::temp_directory_path() / ("omxsup-memory-" + std::to_string(getpid()));
    Machine() { has("proc/meminfo", "MemTotal: 9000 kB\nMemAvailable:    1000 kB\nHugePages_Total: 0\nSwapFree: 0 kB\n"); }
    ~Machine() { fs::remove_all(root); }
    void has(const fs::path& file, const char* text) const {
        fs::create_directories((root / file).parent_path());
        std::ofstream(root / file) << text;
    }
    uint64_t left() const { return memory_left(HomePid(7), root); }
};
}  // namespace

TEST_CASE("memory left: what is available and free swap, or no limit where nothing tells") {
    Machine machine;
    CHECK(machine.left() == 1000 << 10);
    machine.has("proc/meminfo", "MemAvailable: 1000 kB\nSwapFree: 24 kB\n");
    CHECK(machine.left() == 1 << 20);
    machine.has("proc/meminfo", "nonsense");
    CHECK(machine.left() > 1ull << 60);
}

TEST_CASE("memory left: the tightest cgroup above a process counts, without its caches") {
    Machine machine;
    machine.has("proc/7/cgroup", "0::/user/job\n");
    machine.has("sys/fs/cgroup/user/job/memory.max", "max\n");
    machine.has("sys/fs/cgroup/user/job/memory.current", "100\n");
    machine.has("sys/fs/cgroup/user/memory.max", "5000\n");
    machine.has("sys/fs/cgroup/user/memory.current", "4000\n");
    machine.has("sys/fs/cgroup/user/memory.stat", "anon 3700\ninactive_file 200\nactive_file 100\n");
    CHECK(machine.left() == 1300);
}

TEST_CASE("memory left: a container with the first version of cgroups has its own where that is mounted") {
    Machine machine;
    machine.has("proc/7/cgroup", "5:cpu:/docker/1\n4:memory:/docker/1\n");
    machine.has("sys/fs/cgroup/memory/memory.limit_in_bytes", "5000\n");
    machine.has("sys/fs/cgroup/memory/memory.usage_in_bytes", "5100\n");
    CHECK(machine.left() == 0);
}

TEST_CASE("memory status: the nearest limited cgroup is the domain, and swap is not available") {
    Machine machine;
    machine.has("proc/meminfo", "MemTotal: 9000 kB\nMemAvailable: 1000 kB\nSwapFree: 500 kB\n");
    machine.has("proc/pressure/memory", "some avg10=0.00 avg60=0.00 avg300=0.00 total=12\nfull total=3\n");
    machine.has("proc/7/cgroup", "0::/user/job\n");
    auto status = memory_status(HomePid(7), machine.root);
    CHECK(std::tuple(status.total, status.available, status.domain, status.stalled_us) == std::tuple(9000u << 10, 1000u << 10, 0u, 12u));
    machine.has("sys/fs/cgroup/user/memory.high", "5000\n");
    machine.has("sys/fs/cgroup/user/memory.current", "1000\n");
    machine.has("sys/fs/cgroup/user/memory.pressure", "some avg10=0.00 total=99\n");
    status = memory_status(HomePid(7), machine.root);
    CHECK(std::tuple(status.total, status.available, status.stalled_us) == std::tuple(5000u, 4000u, 99u));
    CHECK(status.domain != 0);
}
