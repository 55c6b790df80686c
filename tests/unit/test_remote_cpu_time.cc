#include "supervisor/base/counters/remote_cpu_time.h"

#include <doctest/doctest.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "remote/process/records/guest_process_memory.h"

using namespace omx;

namespace {
const HomePid kTimedPid(10);
const HomeTid kMain(10), kOther(11);

void report_stay(RemoteCpuTime& time, uint64_t total_s) {
    time.report(kTimedPid, kMain, {1'000'000, 0, 0, 0});
    time.report(kTimedPid, kOther, {2'000'000, 0, 0, 0});
    time.report(kTimedPid, kMain, {total_s * 1'000'000, 0, 0, 0});
}

time_t added_seconds(const RemoteCpuTime& time, HomeTid caller, clockid_t clock, RemoteCpuTime::Clocks clocks) {
    timespec answer{};
    ProcessMemory memory;
    memory.through(HomeTid(getpid()));
    CallArgs args{static_cast<uint64_t>(clock), reinterpret_cast<uint64_t>(&answer)};
    time.add_to_answer(kTimedPid, caller, SYS_clock_gettime, args, memory, clocks);
    return answer.tv_sec;
}
}  // namespace

TEST_CASE("remote CPU time: the stays of threads add up, and one that is rolled back does not count") {
    using enum RemoteCpuTime::Clocks;
    RemoteCpuTime time;
    report_stay(time, 3);
    time.commit();
    report_stay(time, 5);
    time.roll_back();
    report_stay(time, 7);
    time.commit();
    time.commit();
    CHECK(added_seconds(time, kMain, CLOCK_THREAD_CPUTIME_ID, all) == 2);
    CHECK(added_seconds(time, kOther, CLOCK_THREAD_CPUTIME_ID, of_threads) == 4);
    CHECK(added_seconds(time, kOther, CLOCK_PROCESS_CPUTIME_ID, all) == 7);
    CHECK(added_seconds(time, kOther, CLOCK_PROCESS_CPUTIME_ID, of_threads) == 0);
    CHECK(added_seconds(time, kOther, CLOCK_MONOTONIC, all) == 0);
}

TEST_CASE("remote CPU time: calls at home are watched once the program has been on a node") {
    RemoteCpuTime time;
    CHECK_FALSE(time.must_be_added_at_home());
    report_stay(time, 3);
    time.commit();
    CHECK(time.must_be_added_at_home());
}

TEST_CASE("remote CPU time: the thread that executes a program keeps its time under the process's id") {
    using enum RemoteCpuTime::Clocks;
    RemoteCpuTime before;
    report_stay(before, 3);
    before.commit();
    RemoteCpuTime time(kTimedPid, before.past_exec(kOther));
    CHECK(time.must_be_added_at_home());
    CHECK(added_seconds(time, kMain, CLOCK_THREAD_CPUTIME_ID, all) == 2);
    CHECK(added_seconds(time, kOther, CLOCK_THREAD_CPUTIME_ID, all) == 0);
    time.commit_at_exec(kTimedPid, {});
    CHECK(added_seconds(time, kMain, CLOCK_PROCESS_CPUTIME_ID, all) == 3);
    time.report(kTimedPid, kMain, {4'000'000, 0, 0, 0});
    time.commit_at_exec(kTimedPid, {9'000'000, 0, 0, 0});
    CHECK(added_seconds(time, kMain, CLOCK_THREAD_CPUTIME_ID, all) == 6);
    CHECK(added_seconds(time, kMain, CLOCK_PROCESS_CPUTIME_ID, all) == 9);
}

TEST_CASE("remote CPU time: its reports give another supervisor the same record") {
    using enum RemoteCpuTime::Clocks;
    RemoteCpuTime former, next;
    CHECK(former.as_reports(kTimedPid).empty());
    report_stay(former, 3);
    former.commit();
    for (auto& report : former.as_reports(kTimedPid)) next.report(kTimedPid, HomeTid(report.pid.value), report.in_all);
    next.commit();
    CHECK(added_seconds(next, kMain, CLOCK_THREAD_CPUTIME_ID, all) == 1);
    CHECK(added_seconds(next, kOther, CLOCK_THREAD_CPUTIME_ID, all) == 2);
    CHECK(added_seconds(next, kOther, CLOCK_PROCESS_CPUTIME_ID, all) == 3);
}
