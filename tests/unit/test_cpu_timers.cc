#include "loader/image/cpu_timers.h"
#include "loader/procfs/proc_files.h"
#include <csignal>
#include <doctest/doctest.h>
#include <sys/syscall.h>
#include <unistd.h>

using namespace omx;

namespace {
std::string timer_on(int clock) { return fmt::format("ID: 4\nsignal: 27/0000000000000000\nnotify: signal/pid.100\nClockID: {}\n", clock); }
}  // namespace

TEST_CASE("timers of CPU time: the kernel's list tells what timer_create was given") {
    sigevent how{};
    how.sigev_notify = SIGEV_THREAD_ID, how.sigev_signo = SIGUSR2, how.sigev_value.sival_int = 0xbeef, how._sigev_un._tid = gettid();
    int of_cpu = -1, of_wall = -1;
    REQUIRE(syscall(SYS_timer_create, CLOCK_PROCESS_CPUTIME_ID, &how, &of_cpu) == 0);
    REQUIRE(syscall(SYS_timer_create, CLOCK_MONOTONIC, &how, &of_wall) == 0);
    HomePid self(getpid());
    auto timers = parse_cpu_timers(*ProcDir::open(self)->read_text("timers"), self, 2);
    syscall(SYS_timer_delete, of_cpu), syscall(SYS_timer_delete, of_wall);
    REQUIRE(timers);
    REQUIRE(timers->size() == 1);
    auto& timer = timers->front();
    CHECK(timer.number == of_cpu);
    CHECK(timer.signal == SIGUSR2);
    CHECK(timer.value == 0xbeef);
    CHECK(timer.thread.value == gettid());
    CHECK(!timer.silent);
    clockid_t clock = 0;
    REQUIRE(clock_getcpuclockid(self.value, &clock) == 0);
    CHECK(timer.clock == clock);
}

TEST_CASE("timers of CPU time: \"this thread\" is known only where there is one") {
    HomePid pid(100);
    auto alone = parse_cpu_timers(timer_on(-2), pid, 1);
    REQUIRE(alone);
    CHECK(cpu_clock(alone->at(0).clock, pid, HomeTid())->tid.value == 100);
    CHECK_FALSE(parse_cpu_timers(timer_on(-2), pid, 2));
    CHECK(parse_cpu_timers(timer_on(id_of({pid, HomeTid(101)})), pid, 2));
}

TEST_CASE("timers of CPU time: another process's can't travel, and a list that is cut off is none") {
    HomePid pid(100);
    CHECK_FALSE(parse_cpu_timers(timer_on(id_of({HomePid(7), HomeTid()})), pid, 1));
    auto whole = timer_on(-6);
    for (size_t bytes = 1; bytes < whole.size(); bytes++) CHECK_FALSE(parse_cpu_timers(whole.substr(0, bytes), pid, 1));
}
