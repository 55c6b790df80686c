#include "supervisor/process/blocked_calls/interrupted_calls.h"

#include <doctest/doctest.h>
#include <poll.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <thread>

#include "loader/os/task_status.h"

using namespace omx;
using namespace std::chrono;

namespace {

// This process's own memory, as if it were a guest's.
struct OwnMemory : GuestMemory {
    size_t read(GuestAddr from, std::span<std::byte> out) override {
        iovec to{out.data(), out.size()}, own{reinterpret_cast<void*>(from.value), out.size()};
        return process_vm_readv(getpid(), &to, 1, &own, 1, 0) > 0 ? out.size() : 0;
    }
    size_t write(GuestAddr, View) override { return 0; }
    size_t writable(GuestAddr, size_t) override { return 0; }
};

ThreadState behind(uint64_t nr, int64_t result) {
    ThreadState s;
    s.tid = HomeTid(1);
    s.regs.rip = 0x1002, s.regs.orig_rax = nr, s.regs.rax = static_cast<uint64_t>(result);
    return s;
}

std::optional<nanoseconds> not_asked() { return std::nullopt; }

uint64_t address_of(const void* p) { return reinterpret_cast<uint64_t>(p); }

}  // namespace

TEST_CASE("an interrupted call is made again, one that is over is not") {
    OwnMemory memory;
    auto read = behind(SYS_read, -512), over = behind(SYS_read, 7);
    CHECK(put_in_front_of_call(read, memory, not_asked) == 512);
    CHECK(read.regs.rip == 0x1000);
    CHECK(read.regs.rax == SYS_read);
    CHECK(static_cast<int64_t>(read.regs.orig_rax) == -1);
    CHECK(put_in_front_of_call(over, memory, not_asked) == 0);
    CHECK(over.regs.rip == 0x1002);
    CHECK(over.regs.rax == 7);
}

TEST_CASE("a wait that is made again has the rest of its time") {
    OwnMemory memory;
    auto poll = behind(SYS_poll, -516), endless = behind(SYS_epoll_wait, -EINTR);
    poll.regs.rdx = 1000;
    endless.regs.r10 = static_cast<uint64_t>(-1);
    CHECK(put_in_front_of_call(poll, memory, [] { return milliseconds(300); }));
    CHECK(poll.regs.rdx == 700);
    CHECK(put_in_front_of_call(endless, memory, [] { return milliseconds(300); }));
    CHECK(endless.regs.r10 == static_cast<uint64_t>(-1));
}

TEST_CASE("a wait that goes on where it is ends when its time is over") {
    OwnMemory memory;
    std::optional<WaitsOn> wait;
    HomeTid self(getpid());
    timespec second{1, 0};
    auto poll = behind(SYS_epoll_wait, -EINTR), signal = behind(SYS_rt_sigtimedwait, -EINTR);
    poll.regs.r10 = 1000, signal.regs.rdx = address_of(&second);
    auto polls = poll.regs, waits = signal.regs;
    if (!go_on_waiting(self, polls, memory, [] { return milliseconds(300); }, wait)) return;   // no CONFIG_SCHED_DEBUG
    CHECK(static_cast<int64_t>(polls.rax) == -514);
    CHECK(polls.r10 <= 700);
    wait.reset();
    CHECK(go_on_waiting(self, waits, memory, not_asked, wait));
    CHECK(static_cast<int64_t>(waits.rax) == -514);
    wait->since -= seconds(1);
    waits = signal.regs;
    CHECK(go_on_waiting(self, waits, memory, not_asked, wait));
    CHECK(static_cast<int64_t>(waits.rax) == -EAGAIN);
    CHECK(static_cast<int64_t>(waits.orig_rax) == -1);
    waits = signal.regs;
    CHECK(go_on_waiting(self, waits, memory, not_asked, wait));
    wait->since -= seconds(5), wait->went_on -= seconds(5);
    waits = signal.regs;
    CHECK(go_on_waiting(self, waits, memory, not_asked, wait));        // another one, at the same place
    CHECK(static_cast<int64_t>(waits.rax) == -514);
}

TEST_CASE("a sleep's rest is what the kernel has told the program, else what has not passed") {
    OwnMemory memory;
    timespec given{2, 0}, rest{0, 500};
    auto told = behind(SYS_nanosleep, -516), untold = told, itself = told;
    told.regs.rdi = untold.regs.rdi = itself.regs.rdi = itself.regs.rsi = address_of(&given);
    told.regs.rsi = address_of(&rest);
    CHECK(put_in_front_of_call(told, memory, [] { return seconds(1); }));
    CHECK(told.sleep_ns == 500);
    CHECK(told.sleep_rest == address_of(&rest));
    CHECK(put_in_front_of_call(untold, memory, [] { return seconds(1); }));
    CHECK(untold.sleep_ns == 1'000'000'000);
    CHECK(put_in_front_of_call(itself, memory, [] { return seconds(1); }));
    CHECK(itself.sleep_ns == 0);
}

TEST_CASE("what is left of a sleep that has travelled counts from the moment that is named, however late one asks") {
    steady_clock::time_point moment(seconds(5));
    auto s = behind(SYS_restart_syscall, -516);
    SleepsHere sleep{s.regs.rsp, s.regs.rip, SYS_nanosleep, moment + seconds(1)};
    CHECK(!left_of_sleep(sleep, s.regs, moment + seconds(2)));
    CHECK(left_of_sleep(sleep, s.regs, moment) == seconds(1));
    CHECK(s.regs.orig_rax == SYS_nanosleep);
}

TEST_CASE("what a resumed wait was stands in the code in front of it, or follows from its arguments") {
    OwnMemory memory;
    static const unsigned char says_poll[] = {0xb8, SYS_poll, 0, 0, 0, 0x0f, 0x05}, silent[] = {0x90, 0x90, 0x90, 0x89, 0xf8, 0x0f, 0x05};
    auto call_of = [&](std::array<uint64_t, 4> args, const unsigned char* code = nullptr) {
        auto s = behind(SYS_restart_syscall, -516);
        s.regs.rip = address_of((code ? code : silent) + sizeof silent);
        s.regs.rdi = args[0], s.regs.rsi = args[1], s.regs.rdx = args[2], s.regs.r10 = args[3];
        return put_in_front_of_call(s, memory, not_asked) ? static_cast<int>(s.regs.rax) : -1;
    };
    timespec given{5, 0}, left{};
    std::array<pollfd, 128> polled{{{3, POLLIN, 0}}};
    uint32_t value = 7;
    uint64_t time = address_of(&given), rest = address_of(&left), list = address_of(&polled), word = address_of(&value);
    constexpr uint64_t wait = 128, wait_until = 137;
    CHECK(call_of({word, wait, 7, time}) == SYS_futex);
    CHECK(call_of({word, wait_until, 7, time}) == SYS_futex);
    CHECK(call_of({list, 1, 500, time}) == SYS_poll);
    CHECK(call_of({list, 128, 500, 0}) == SYS_poll);
    CHECK(call_of({0, 0, 500, time}) == SYS_poll);
    CHECK(call_of({CLOCK_REALTIME, 0, time, 0}) == SYS_clock_nanosleep);
    CHECK(call_of({CLOCK_MONOTONIC, 0, time, rest}) == SYS_clock_nanosleep);
    CHECK(call_of({time, rest, 0, time}) == SYS_nanosleep);
    // A poll of 128, or a futex whose word has just changed; a sleep, or a poll of none.
    CHECK(call_of({list, 128, 500, time}) == -1);
    CHECK(call_of({time, 0, 500, 0}) == -1);
    CHECK(call_of({time, 0, 500, 0}, says_poll) == SYS_poll);
}

TEST_CASE("the kernel tells for how long a process has been asleep") {
    auto before = steady_clock::now();
    pid_t child = fork();
    if (child == 0) {
        pause();
        _exit(0);
    }
    while (TaskStatus(HomePid(child)).state() != 'S') sched_yield();
    std::this_thread::sleep_for(milliseconds(30));      // the measured time
    auto slept = asleep(HomeTid(child));
    if (slept) {                                        // kernels without CONFIG_SCHED_DEBUG don't
        CHECK(slept->since > nanoseconds(0));
        CHECK(slept->since <= steady_clock::now() - before);
    }
    CHECK_FALSE(asleep(HomeTid(getpid())));
    kill(child, SIGKILL);
    waitpid(child, nullptr, 0);
}
