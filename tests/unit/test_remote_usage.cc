#include <doctest/doctest.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "loader/os/task_stat.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/counters/remote_usage.h"

using namespace omx;

TEST_CASE("a child's usage on nodes is in the answer to its wait, and counts for its parent from then on") {
    ProcessMemory memory;
    memory.through(HomeTid(getpid()));
    auto none_is_gone = [](HomePid) { return false; };
    auto address_of = [](auto& object) { return reinterpret_cast<uint64_t>(&object); };
    RemoteUsage usage;
    usage.add_child(HomePid(4711), 7, {2'500'000, 0, 900}, none_is_gone);
    CHECK(usage.children(none_is_gone).is_empty());

    int stopped = W_STOPCODE(SIGSTOP), exited = 0;
    rusage answer{};
    usage.add_to_answer(SYS_wait4, {7, address_of(stopped), 0, address_of(answer)}, 7, memory, none_is_gone);
    CHECK(answer.ru_utime.tv_sec == 0);
    siginfo_t info{.si_code = CLD_EXITED};
    info.si_pid = 7;
    usage.add_to_answer(SYS_waitid, {0, 0, address_of(info), WNOWAIT, address_of(answer)}, 0, memory, none_is_gone);
    CHECK(answer.ru_utime.tv_sec == 2);
    CHECK(usage.children(none_is_gone).is_empty());
    answer = {};
    usage.add_to_answer(SYS_wait4, {7, address_of(exited), 0, address_of(answer)}, 7, memory, none_is_gone);
    CHECK(answer.ru_maxrss == 900);
    CHECK(usage.children(none_is_gone).user_us == 2'500'000);
}

TEST_CASE("a wait's answer has its child's usage, although the child was found gone before the answer") {
    ProcessMemory memory;
    memory.through(HomeTid(getpid()));
    auto all_are_gone = [](HomePid) { return true; };
    RemoteUsage usage;
    auto seconds_in_answer = [&] {
        rusage answer{};
        usage.add_to_answer(SYS_wait4, {7, 0, 0, reinterpret_cast<uint64_t>(&answer)}, 7, memory, all_are_gone);
        return answer.ru_utime.tv_sec;
    };
    usage.add_child(HomePid(7), 7, {2'000'000, 0, 0}, all_are_gone);
    CHECK(usage.children(all_are_gone).user_us == 2'000'000);
    CHECK(seconds_in_answer() == 2);
    CHECK(usage.children(all_are_gone).user_us == 2'000'000);

    // In a pid namespace only the id that the parent sees is used again.
    usage.on_id_reused(HomePid(8), 7);
    CHECK(seconds_in_answer() == 0);
    usage.add_child(HomePid(8), 7, {3'000'000, 0, 0}, [](HomePid) { return false; });
    usage.on_id_reused(HomePid(9), 7);
    CHECK(seconds_in_answer() == 0);
    CHECK(usage.children(all_are_gone).user_us == 5'000'000);
}

TEST_CASE("children that are waited for unseen are counted, and their records do not pile up") {
    RemoteUsage usage;
    auto all_are_gone = [](HomePid) { return true; };
    for (int pid = 1; pid <= 1000; pid++) usage.add_child(HomePid(pid), pid, {1, 0, 0}, all_are_gone);
    CHECK(usage.unwaited_children().size() < 20);
    CHECK(usage.children(all_are_gone).user_us == 1000);
}

TEST_CASE("usage on nodes is added to the texts of stat and status") {
    std::string text = "9 (a) b) S 1 9 9 0 -1 0 0 0 0 0 10 20 30 40 20 0";
    CHECK(with_remote_usage(ProcFile::stat, text, {1'000'000, 2'000'000}, {3'000'000, 4'000'000}) ==
          "9 (a) b) S 1 9 9 0 -1 0 0 0 0 0 110 220 330 440 20 0");
    CHECK(with_remote_usage(ProcFile::stat, "9 (a) S", {1'000'000}, {}) == "9 (a) S");
    CHECK(with_remote_usage(ProcFile::status, "Name:\ta\nVmHWM:\t      12 kB\n", {.peak_kib = 3456}, {}) ==
          "Name:\ta\nVmHWM:\t    3456 kB\n");
}

TEST_CASE("memory that a dead process no longer has is told from a bad pointer") {
    std::array<std::byte, 8> bytes{};
    GuestAddr valid(reinterpret_cast<uint64_t>(bytes.data()));
    ProcessMemory memory;
    memory.through(HomeTid(getpid()));
    CHECK(memory.read(GuestAddr(8), bytes) == 0);
    CHECK_FALSE(memory.take_is_gone());

    pid_t child = fork();
    if (child == 0) _exit(0);
    siginfo_t info{};
    REQUIRE(waitid(P_PID, static_cast<id_t>(child), &info, WEXITED | WNOWAIT) == 0);
    memory.through(HomeTid(child));
    CHECK(memory.read(valid, bytes) == 0);
    CHECK(memory.take_is_gone());
    CHECK(memory.writable(valid, bytes.size()) == 0);
    CHECK(memory.take_is_gone());
    waitpid(child, nullptr, 0);
}
