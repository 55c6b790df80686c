#include <doctest/doctest.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <bit>
#include <csignal>

#include "loader/vdso/leave_vdsos.h"

using namespace omx;

// Its first instruction stands for the vDSO.
extern "C" void make_call_and_exit();
asm(".pushsection .text; make_call_and_exit: syscall; mov $231, %eax; xor %edi, %edi; syscall; .popsection");

// The stepped instruction sends SIGCONT, of which the kernel tells a tracer before it delivers the step's SIGTRAP.
TEST_CASE("job control during a step out of the vDSO leaves no SIGTRAP to the program") {
    pid_t child = fork();
    if (child == 0)
        while (true) pause();
    REQUIRE(child > 0);
    int status = 0;
    user_regs_struct regs{};
    REQUIRE(ptrace(PTRACE_SEIZE, child, 0, PTRACE_O_EXITKILL) == 0);
    REQUIRE((kill(child, SIGURG) == 0 && waitpid(child, &status, 0) == child));
    REQUIRE(ptrace(PTRACE_GETREGS, child, 0, &regs) == 0);
    regs.rip = std::bit_cast<uint64_t>(&make_call_and_exit), regs.orig_rax = UINT64_MAX;
    regs.rax = SYS_kill, regs.rdi = static_cast<uint64_t>(child), regs.rsi = SIGCONT;
    REQUIRE(ptrace(PTRACE_SETREGS, child, 0, &regs) == 0);
    const Vdsos vdsos{.machines = {regs.rip, regs.rip + 2}};
    SUBCASE("for a handler") { CHECK(step_out_before_handler(HomeTid(child), SIGURG, regs, vdsos) == 0); }
    SUBCASE("for a migration") { CHECK(step_out_of_vdsos(std::array{HomeTid(child)}, vdsos).has_value()); }
    for (int signal = 0; WIFSTOPPED(status); signal = status >> 16 ? 0 : WSTOPSIG(status))
        REQUIRE((ptrace(PTRACE_CONT, child, 0, signal) == 0 && waitpid(child, &status, 0) == child));
    CHECK(status == 0);
}

namespace {

volatile sig_atomic_t order = 0;

// It exits with the values of its two signals as decimal digits. Its handler returns into make_call_and_exit.
[[noreturn]] void take_two_signals(int ready) {
    struct sigaction action{};
    action.sa_flags = SA_SIGINFO;
    action.sa_sigaction = [](int, siginfo_t* info, void*) {
        order = 10 * order + info->si_value.sival_int;
        if (order > 10) _exit(order);
    };
    sigaction(SIGRTMIN, &action, nullptr);
    close(ready);
    while (true) pause();
}

}  // namespace

TEST_CASE("a real-time signal keeps its place while its thread steps out of the vDSO") {
    int met = 0;
    SUBCASE("undisturbed") {}
    SUBCASE("with news of job control") { met = SIGCONT; }
    SUBCASE("with a stop") { met = SIGSTOP; }
    std::array<int, 2> ready{};
    REQUIRE(pipe(ready.data()) == 0);
    pid_t child = fork();
    if (child == 0) take_two_signals(ready[1]);
    close(ready[1]);
    int status = 0, stops = 0;
    user_regs_struct regs{};
    REQUIRE((child > 0 && read(ready[0], &status, 1) == 0 && close(ready[0]) == 0));
    REQUIRE(ptrace(PTRACE_SEIZE, child, 0, PTRACE_O_EXITKILL) == 0);
    REQUIRE((sigqueue(child, SIGRTMIN, {1}) == 0 && waitpid(child, &status, 0) == child));
    REQUIRE((sigqueue(child, SIGRTMIN, {2}) == 0 && ptrace(PTRACE_GETREGS, child, 0, &regs) == 0));
    regs.rip = std::bit_cast<uint64_t>(&make_call_and_exit), regs.orig_rax = UINT64_MAX;
    regs.rax = SYS_kill, regs.rdi = static_cast<uint64_t>(child), regs.rsi = static_cast<uint64_t>(met);
    REQUIRE(ptrace(PTRACE_SETREGS, child, 0, &regs) == 0);
    const Vdsos vdsos{.machines = {regs.rip, regs.rip + 7}};
    CHECK(step_out_keeping_signal(HomeTid(child), regs, vdsos));
    CHECK((ptrace(PTRACE_GETREGS, child, 0, &regs) == 0 && !vdsos.hold(regs)));
    for (int signal = SIGRTMIN; WIFSTOPPED(status); signal = status >> 16 ? 0 : WSTOPSIG(status)) {
        REQUIRE((ptrace(PTRACE_CONT, child, 0, signal) == 0 && waitpid(child, &status, 0) == child));
        stops += status >> 8 == (SIGSTOP | PTRACE_EVENT_STOP << 8) ? 1 : 0;
    }
    CHECK(status == W_EXITCODE(12, 0));
    CHECK(stops == (met == SIGSTOP ? 1 : 0));
}
