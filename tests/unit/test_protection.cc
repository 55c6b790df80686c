#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/syscall.h>

#include "protocol/base/kernel_abi.h"
#include "supervisor/checkpoints/effects/call_classes.h"
#include "supervisor/checkpoints/guard/checkpoint_budgets.h"
#include "supervisor/checkpoints/guard/checkpoint_schedule.h"
#include "supervisor/checkpoints/undo/action_changes.h"
#include "supervisor/checkpoints/undo/carried_calls.h"
#include "supervisor/checkpoints/undo/retained_signals.h"

using namespace omx;

namespace {

constexpr HomeTid kThread(7);

constexpr HomePid kProtected(7);

// A guest that computes all the time, and whose checkpoints each cost the same.
class BusyGuest {
public:
    explicit BusyGuest(double cost) : cost_(cost) {}

    bool gets_checkpoint(double now) {
        budgets_.note_cpu_time(kProtected, now);
        if (schedule_.due_at() > now) return false;
        const auto allowance = schedule_.take_turn(schedule_.purpose(), now, budgets_.credit(kProtected));
        if (allowance && *allowance < cost_) schedule_.on_declined(now, cost_);
        if (allowance.value_or(0) < cost_) return false;
        schedule_.on_taken(now + cost_, cost_);
        budgets_.charge(kProtected, cost_);
        return true;
    }
    CheckpointSchedule& schedule() { return schedule_; }
    [[nodiscard]] double spent() const { return budgets_.balance(kProtected).spent; }

private:
    double cost_;
    CheckpointSchedule schedule_{0};
    CheckpointBudgets budgets_;
};

PendingSignal signal_of(int number) {
    PendingSignal signal{};
    signal.info.si_signo = number;
    return signal;
}

CarriedCalls standing_in(const CallHead& call) {
    ThreadState thread{};
    thread.tid = call.tid;
    thread.regs.orig_rax = call.nr;
    thread.regs.rax = static_cast<uint64_t>(-abi::kErestartNoIntr);
    thread.regs.rdi = call.args[0];
    CarriedCalls calls;
    REQUIRE(calls.add(thread, nullptr, nullptr));
    return calls;
}

}  // namespace

TEST_CASE("a call that nobody has classified counts as an effect") {
    for (uint32_t nr : {SYS_mknod, SYS_setuid, SYS_sendmsg, SYS_bind, SYS_wait4, SYS_fork, SYS_io_uring_enter, 9999})
        CHECK(class_of(nr, {}) == CallClass::barrier);
    CHECK(class_of(SYS_ioctl, {0, 0x12345}) == CallClass::barrier);
    CHECK(class_of(SYS_fcntl, {0, F_SETLEASE}) == CallClass::barrier);
    CHECK(class_of(SYS_kill, {1, SIGTERM}) == CallClass::barrier);
    CHECK(class_of(SYS_kill, {1, 0}) == CallClass::repeatable);
    CHECK(class_of(SYS_openat, {0, 0, O_RDONLY | O_DIRECTORY}) == CallClass::opens);
    CHECK(class_of(SYS_sendto, {0, 0, 0, 0, 0x1000}) == CallClass::barrier);
    CHECK(class_of(SYS_prlimit64, {1, RLIMIT_NOFILE, 0x1000}) == CallClass::barrier);
    CHECK(class_of(SYS_renameat2, {0, 0, 0, 0, RENAME_EXCHANGE}) == CallClass::barrier);
}

TEST_CASE("periodic checkpoints keep within their share of the CPU time at every moment") {
    for (double cost : {0.002, 0.1, 1.0, 9.0}) {
        BusyGuest guest(cost);
        double last = 0;
        for (int second = 0; second < 3600; second++) {
            if (guest.gets_checkpoint(second)) last = second;
            REQUIRE(guest.spent() <= CheckpointBudgets::kShare * second);
            REQUIRE(second - last <= std::max(CheckpointSchedule::kPeriod, 2 * cost / CheckpointBudgets::kShare) + 2);
        }
    }
}

TEST_CASE("a guest that is exposed again and again is not paused all the time") {
    constexpr double kCost = 0.01;
    BusyGuest guest(kCost);
    guest.schedule().on_exposed(0);
    for (int tick = 0; tick < 60'000; tick++)
        if (guest.gets_checkpoint(tick * kCost)) guest.schedule().on_exposed((tick + 1) * kCost);
    CHECK(guest.spent() > 0);
    CHECK(guest.spent() < 0.01 * 600);
}

TEST_CASE("a process that has earned nothing is paid for by its busiest relative, and by no stranger") {
    constexpr HomePid kShell(1), kDriver(2), kWorker(3), kStranger(4);
    CheckpointBudgets budgets;
    budgets.note_fork(kShell, kDriver);
    budgets.note_fork(kDriver, kWorker);
    budgets.note_cpu_time(kWorker, 20);
    budgets.note_cpu_time(kStranger, 100);
    CHECK(budgets.credit(kShell) == 0);
    CHECK(budgets.credit_with_relatives(kShell) == doctest::Approx(1));
    constexpr HomePid kTee{99};
    budgets.note_fork(kDriver, kTee);
    CHECK(budgets.credit_with_relatives(kTee) == doctest::Approx(1));
    budgets.charge(kShell, 0.25);
    CHECK(budgets.credit(kWorker) == doctest::Approx(0.75));
    // A rollback takes CPU time back, which earns nothing when it is used again.
    budgets.note_cpu_time(kWorker, 10);
    CHECK(budgets.credit(kWorker) == doctest::Approx(0.75));
    budgets.forget(kWorker);
    budgets.note_cpu_time(kWorker, 20);
    CHECK(budgets.credit_with_relatives(kShell) == 0);
}

TEST_CASE("retained signals merge as pending ones do, and are bounded") {
    RetainedSignals signals({signal_of(SIGUSR1)});
    for (int number : {SIGUSR1, SIGUSR2, 40, 40}) CHECK(signals.add(signal_of(number)));
    CHECK(signals.all().size() == 4);
    signals.remove(signal_of(40).info);
    signals.expect_again({signal_of(40)});
    CHECK(signals.add(signal_of(40)));
    CHECK(signals.all().size() == 3);
    while (signals.add(signal_of(41))) REQUIRE(signals.all().size() <= RetainedSignals::kMost);
}

TEST_CASE("only the very call that a checkpoint stands in is carried") {
    const CallHead call{kThread, SYS_write, {3}};
    auto calls = standing_in(call);
    SUBCASE("its reply is kept, and its next run is a new call") {
        REQUIRE(calls.is_repeated(call));
        calls.start(kThread);
        CHECK(calls.is_running(kThread));
        calls.finish(kThread, {.nr = SYS_write});
        CHECK(calls.reply_of(kThread));
        CHECK_FALSE(calls.is_repeated(call));
    }
    SUBCASE("another call comes first") {
        CHECK_FALSE(calls.is_repeated({kThread, SYS_write, {4}}));
        CHECK_FALSE(calls.is_repeated(call));
    }
    SUBCASE("a handler may have run") {
        calls.on_signal();
        CHECK_FALSE(calls.is_repeated(call));
    }
    SUBCASE("the node asks for the offset first") {
        CHECK_FALSE(calls.is_repeated({kThread, SYS_lseek, {3, 0, SEEK_CUR}}));
        CHECK(calls.is_repeated(call));
    }
}

TEST_CASE("a worker with tasks of 0.3 s gets a checkpoint after each one, for hours") {
    constexpr double kCost = 0.01, kTask = 0.3;
    BusyGuest guest(kCost);
    int missed = 0;
    for (int task = 1; task < 50'000; task++) {
        guest.schedule().on_exposed(task * kTask);
        const double now = guest.schedule().due_at();
        const bool is_taken = guest.gets_checkpoint(now);
        missed += now > task * kTask + kCost || !is_taken;
    }
    CHECK(missed <= 1);
}

TEST_CASE("an action is restored only if the checkpoint knows it, and nothing else depends on it") {
    Image image;
    for (size_t signal : {SIGINT, SIGPIPE, SIGSEGV, SIGUSR1}) image.actions.at(signal - 1).handler = 0x400000;
    image.threads.resize(2);
    image.threads[1].blocked = bit(SIGPIPE);
    image.threads[1].regs.orig_rax = SYS_rt_sigaction;
    image.threads[1].regs.rdi = SIGSEGV;
    ActionChanges changes(image, false);
    for (int signal : {SIGINT, SIGUSR1, SIGFPE}) CHECK(changes.can_restore(signal));
    for (int signal : {SIGPIPE, SIGSEGV, SIGCHLD, SIGTRAP, 0, -1, 64 + SIGINT})
        CHECK_FALSE(changes.can_restore(signal));
    for (int signal : {SIGCHLD, SIGTRAP}) CHECK(ActionChanges(image, true).can_restore(signal));
}
