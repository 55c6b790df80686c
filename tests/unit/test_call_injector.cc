#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "loader/image/region_calls.h"
#include "loader/image/thread_state.h"
#include "loader/tracing/next_stop.h"
#include "loader/tracing/thread_steps.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/masks.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/saving/restore/blank_process.h"

using namespace omx;

namespace {

// A fork that is stopped in its endless wait. It has this process's addresses.
class StoppedChild {
public:
    StoppedChild() : tid_(fork()) {
        while (tid_.value == 0) pause();
        REQUIRE(tracee::seize(HomePid(tid_.value)));
        REQUIRE(tracee::interrupt(tid_));
        REQUIRE(take_stop(tid_));
    }
    ~StoppedChild() {
        kill(tid_.value, SIGKILL);
        for (int status = 0; waitpid(tid_.value, &status, __WALL) > 0 && WIFSTOPPED(status);) tracee::resume(tid_);
    }
    StoppedChild(const StoppedChild&) = delete;
    StoppedChild& operator=(const StoppedChild&) = delete;

    [[nodiscard]] HomeTid tid() const { return tid_; }
    [[nodiscard]] uint64_t instruction() const { return tracee::syscall_instruction_in(tid_).value_or(0); }
    [[nodiscard]] CallInjector injector() const {
        CallInjector calls(blank_runner(), tid_, instruction());
        calls.use_scratch(reinterpret_cast<uint64_t>(scratch_.data()));
        return calls;
    }

private:
    std::array<std::byte, 256> scratch_{};
    HomeTid tid_;
};

}  // namespace

TEST_CASE("injector: no required call follows a failure, but a plain one does") {
    StoppedChild child;
    auto calls = child.injector();
    auto results = calls.call_all({{SYS_getpid}, {SYS_close, {UINT32_MAX}, "", true}});
    CHECK(results == std::vector<int64_t>{child.tid().value, -EBADF});
    CHECK(calls.status());
    results = calls.call_all({{SYS_close, {UINT32_MAX}, "closing nothing"}, {SYS_getpid}});
    CHECK(results == std::vector<int64_t>{-EBADF, -ECANCELED});
    CHECK(calls.status().error().what.starts_with("closing nothing"));
    CHECK(calls.call(SYS_getpid) == child.tid().value);
}

TEST_CASE("injector: a thread that exits is gone") {
    StoppedChild child;
    auto calls = child.injector();
    CHECK(calls.call(SYS_exit, 0) == -ESRCH);
    CHECK(calls.is_gone());
    CHECK_FALSE(calls.stop_where_calls_restart());
    tracee::resume(child.tid());
}

TEST_CASE("injector: a borrowed thread gets back its registers, its mask and its memory") {
    alignas(4096) static std::array<uint64_t, 512> stack{7};
    const auto start = reinterpret_cast<uint64_t>(stack.data());
    const Image image{.regions = {{start, start + sizeof stack, PROT_READ | PROT_WRITE, RegionKind::stack}}};
    StoppedChild child;
    REQUIRE(tracee::set_signal_mask(child.tid(), bit(SIGUSR1)));
    const auto before = read_thread(child.tid());
    {
        BorrowedThread thread(blank_runner(), child.tid(), child.instruction());
        REQUIRE(thread.borrow_scratch(image, sizeof(uint64_t)));
        CHECK(thread.call(SYS_rt_sigprocmask, SIG_BLOCK, 0, thread.scratch(), sizeof(uint64_t)) == 0);
        CHECK(thread.get<uint64_t>() == ~kNeverBlocked);
        CHECK(thread.stop_where_calls_restart());
    }
    const auto after = read_thread(child.tid());
    CHECK(std::memcmp(&before.regs, &after.regs, sizeof after.regs) == 0);
    CHECK(after.blocked == bit(SIGUSR1));
    auto calls = child.injector();
    calls.use_scratch(start);
    CHECK(calls.get<uint64_t>() == 7);
}

TEST_CASE("injector: a dump finds the state of a thread that a restore has set") {
    StoppedChild child;
    auto calls = child.injector();
    const ThreadState wanted{.altstack_sp = 0x100000,
                             .altstack_size = 0x10000,
                             .altstack_flags = 0,
                             .robust_list = 0x200000,
                             .robust_list_size = 24,
                             .clear_child_tid = 0x300000};
    calls.call_all(restoring_thread(wanted, calls.put(alternate_stack_of(wanted))));
    auto found = read_thread(child.tid());
    calls.put(ThreadAnswers());
    calls.call_all(asking_about_thread(calls.scratch()));
    note_answers(found, calls.get<ThreadAnswers>());
    REQUIRE(calls.status());
    auto fields = [](const ThreadState& s) {
        return std::tuple(s.altstack_sp, s.altstack_size, s.altstack_flags, s.robust_list, s.clear_child_tid);
    };
    CHECK(fields(found) == fields(wanted));
}

TEST_CASE("injector: a resumed sleep goes on in this kernel, and a futex whose word has changed ends") {
    StoppedChild child;
    auto calls = child.injector();
    ThreadState state{.tid = child.tid(), .sleep_ns = 1};
    state.regs.orig_rax = SYS_nanosleep;
    CHECK(resume_sleep(calls, state, calls.put(timespec{100, 0})));
    CHECK(static_cast<int64_t>(state.regs.rax) == -516);
    state.regs.orig_rax = SYS_futex;
    set_call_arguments(state.regs, {calls.scratch(), 0, 99});
    CHECK_FALSE(resume_sleep(calls, state, calls.scratch()));
    CHECK(static_cast<int64_t>(state.regs.rax) == -EAGAIN);
    CHECK(state.regs.orig_rax == abi::kNoCall);
}

TEST_CASE("injector: only the parts of a region that are not in place are mapped") {
    const Region region{0x10000, 0x14000, PROT_READ};
    AddressGaps in_place;
    in_place.take(0x11000, 0x13000);
    const auto calls = mapping_region(region, region.prot, -1, in_place);
    REQUIRE(calls.size() == 3);
    CHECK(calls[0].args[0] == 0x10000);
    CHECK(calls[1].args[0] == 0x13000);
    CHECK(calls[1].args[1] == 0x1000);
    CHECK(calls[2].nr == SYS_mprotect);
    CHECK(mapping_region(region, region.prot, -1).size() == 1);
}
