#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/syscall.h>

#include "protocol/base/kernel_abi.h"
#include "supervisor/checkpoints/effects/call_classes.h"
#include "supervisor/checkpoints/guard/checkpoint_schedule.h"
#include "supervisor/checkpoints/undo/action_changes.h"
#include "supervisor/checkpoints/undo/carried_calls.h"
#include "supervisor/checkpoints/undo/retained_signals.h"

using namespace omx;

namespace {

constexpr HomeTid kThread(7);

// The share of an hour for which a guest is paused, and the longest time between two checkpoints.
std::pair<double, double> hour_with_pauses_of(double pause) {
    PausePool pool;
    CheckpointSchedule schedule(0);
    double paused = 0, last = 0, longest = 0;
    for (int second = 0; second < 3600; second++) {
        double now = second;
        auto allowance = schedule.due_at() <= now ? schedule.take_turn(schedule.purpose(), now, pool) : std::nullopt;
        if (!allowance) continue;
        if (*allowance < pause) {
            schedule.on_declined(now, pause);
            continue;
        }
        schedule.on_taken(now, pause, schedule.purpose(), pool);
        paused += pause;
        longest = std::max(longest, now - std::exchange(last, now));
    }
    return {paused / 3600, longest};
}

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
    for (uint32_t nr : {SYS_mkdir, SYS_fsync, SYS_flock, SYS_sendto, SYS_wait4, SYS_fork, SYS_io_uring_enter, 9999})
        CHECK(class_of(nr, {}) == CallClass::barrier);
    CHECK(class_of(SYS_ioctl, {0, 0x12345}) == CallClass::barrier);
    CHECK(class_of(SYS_fcntl, {0, F_SETLK}) == CallClass::barrier);
    CHECK(class_of(SYS_kill, {1, SIGTERM}) == CallClass::barrier);
    CHECK(class_of(SYS_kill, {1, 0}) == CallClass::repeatable);
    CHECK(class_of(SYS_openat, {0, 0, O_RDONLY | O_DIRECTORY}) == CallClass::opens);
    for (uint64_t flag : {O_TRUNC, O_EXCL, O_TMPFILE}) CHECK(class_of(SYS_openat, {0, 0, flag}) == CallClass::barrier);
}

TEST_CASE("periodic checkpoints keep within their share of the time") {
    for (double pause : {0.002, 0.1, 1.0, 9.0}) {
        auto [share, longest] = hour_with_pauses_of(pause);
        CHECK(share <= 0.02);
        CHECK(share > 0);
        CHECK(longest <= std::max(CheckpointSchedule::kPeriod, pause / PauseBudget::kShare) + 1);
    }
}

TEST_CASE("a guest that is exposed again and again is not paused all the time") {
    PausePool pool;
    CheckpointSchedule schedule(0);
    constexpr double kPause = 0.01;
    double paused = 0;
    schedule.on_exposed(0);
    for (int tick = 0; tick < 60'000; tick++) {
        double now = tick * kPause;
        if (schedule.due_at() > now || !schedule.take_turn(schedule.purpose(), now, pool)) continue;
        schedule.on_taken(now, kPause, schedule.purpose(), pool);
        schedule.on_exposed(now);
        paused += kPause;
    }
    CHECK(paused > 0);
    CHECK(paused < 0.01 * 600);
}

TEST_CASE("a warm-up is tried once, and does not delay the checkpoint after it") {
    PausePool pool;
    CheckpointSchedule schedule(0);
    schedule.expect_effects(0.1);
    CHECK(schedule.due_at() == 0.1);
    auto too_large = schedule;
    too_large.on_declined(0.1, 2);
    CHECK(too_large.due_at() == CheckpointSchedule::kPeriod);
    schedule.on_taken(0.12, 0.02, CheckpointPurpose::warm_up, pool);
    schedule.on_snapshot_cost(0.2, 0.08, CheckpointPurpose::warm_up, pool);
    schedule.on_exposed(0.4);
    CHECK(schedule.due_at() < 0.405);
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
    PausePool pool;
    CheckpointSchedule schedule(0);
    constexpr double kPause = 0.01, kTask = 0.3;
    int missed = 0;
    for (int task = 1; task < 50'000; task++) {
        schedule.on_exposed(task * kTask);
        double now = schedule.due_at();
        missed += now > task * kTask + kPause || schedule.take_turn(schedule.purpose(), now, pool).value_or(0) < kPause;
        schedule.on_taken(now + kPause, kPause, schedule.purpose(), pool);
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
    CHECK(changes.can_restore(SIGINT));
    for (int signal : {SIGPIPE, SIGSEGV, SIGUSR1, SIGFPE, 0, -1, 64 + SIGINT}) CHECK_FALSE(changes.can_restore(signal));
    CHECK(ActionChanges(image, true).can_restore(SIGFPE));
}
