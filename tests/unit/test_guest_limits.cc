#include <doctest/doctest.h>

#include <fstream>

#include "remote/daemon/limits/guest_cgroups.h"
#include "remote/process/start/cpu_numbering.h"

using namespace omx;

TEST_CASE("jobs share the node's count of tasks, and a dead worker's count is given back") {
    auto board = TaskBoard::make(2, {.node = 10, .job = 7}).value();
    auto first = board.take_slot(), second = board.take_slot();
    CHECK(board.quota(first).allows(6));
    CHECK_FALSE(board.quota(first).allows(7));
    CHECK(board.quota(second).allows(1, 2));
    CHECK_FALSE(board.quota(second).allows(3));
    CHECK(board.is_full());
    board.release_slot(first);
    CHECK(board.quota(second).allows(3, 4));
    CHECK(TaskQuota().allows(1'000'000));
}

TEST_CASE("a daemon finds its cgroups of either version, and their limit of tasks") {
    auto root = std::filesystem::temp_directory_path() / fmt::format("omxsup-cgroups-{}", getpid());
    auto put = [&](const char* file, const char* text) {
        std::filesystem::create_directories((root / file).parent_path());
        std::ofstream(root / file) << text;
    };
    put("proc/self/cgroup", "5:name=systemd:/x\n4:cpu,cpuacct:/lab\n0::/user/a:b.service\n");
    put("sys/fs/cgroup/user/a:b.service/cgroup.controllers", "io memory pids\n");
    put("sys/fs/cgroup/user/a:b.service/pids.max", "max\n");
    put("sys/fs/cgroup/user/pids.max", "300\n");
    put("sys/fs/cgroup/user/pids.current", "20\n");
    auto groups = own_cgroups(root);
    REQUIRE(groups.size() == 2);
    CHECK(groups[0].directory == root / "sys/fs/cgroup/cpu,cpuacct/lab");
    CHECK(groups[0].controllers == std::set<std::string>{"cpu"});
    CHECK(groups[1].is_unified);
    CHECK(groups[1].controllers == std::set<std::string>{"memory", "pids"});
    CHECK(tasks_left(groups) == 280);
    std::filesystem::remove_all(root);
}

TEST_CASE("an abort handler's signature is told from the C library's registration") {
    auto finds = [](std::string_view code) { return has_rseq_sections(std::as_bytes(std::span(code))); };
    CHECK_FALSE(finds("\x41\xba\x53\x30\x05\x53\x0f\x05"));
    CHECK(finds("\x41\xba\x53\x30\x05\x53\x0f\xb9\x3d\x53\x30\x05\x53"));
    CHECK_FALSE(finds(""));
}
