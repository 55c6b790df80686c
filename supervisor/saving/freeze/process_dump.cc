#include "supervisor/saving/freeze/process_dump.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>

#include "loader/dump/capture.h"
#include "loader/dump/future_locks.h"
#include "loader/dump/guest_capture.h"
#include "loader/dump/shared_holes.h"

#include "loader/image/cpu_timers.h"
#include "loader/image/image_check.h"
#include "loader/image/region_calls.h"
#include "loader/image/thread_state.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "loader/tracing/thread_steps.h"
#include "loader/vdso/our_vdso.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/migration/to_node/thread_dump.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tracing/seizing.h"
#include "supervisor/process/tripwires/tripwires.h"

namespace omx {
namespace {

CpuTimeUsed plus_usage(CpuTimeUsed used, const rusage& own, const rusage& children = {}) {
    auto us = [](const timeval& time) { return static_cast<uint64_t>(time.tv_sec * 1'000'000 + time.tv_usec); };
    used.user_us += us(own.ru_utime), used.system_us += us(own.ru_stime);
    used.childrens_user_us += us(children.ru_utime), used.childrens_system_us += us(children.ru_stime);
    return used;
}

// Its only region is the place of our vDSO, in which half-done writes go on.
Result<Image> read_threads(DeputyProcess& p, const Vdsos& vdsos, const ThreadStops& stops) {
    Image image{.pid = p.pid};
    auto directory = OMX_VALUE(ProcDir::open(p.pid));
    OMX_TRY(capture_facts(directory, image));
    uint64_t ours = vdsos.ours.start ? vdsos.ours.start : vdsos.machines.start - our_vdso_bytes();
    image.regions.push_back({ours, ours + our_vdso_bytes(), PROT_READ | PROT_EXEC, RegionKind::vdso});
    UnfinishedWrites writes;
    const auto tids = OMX_VALUE(prepare_threads_for_dump(p, vdsos, writes));
    for (auto tid : tids) {
        auto& t = *p.threads.at(tid);
        if (tracee::intercepts_own_calls(tid))
            return fail("it intercepts its own system calls (syscall user dispatch)");
        auto state = OMX_VALUE(dump_thread(t, std::chrono::steady_clock::now(), DumpPurpose::save));
        image.threads.push_back(std::move(state));
        if (t.call.state() != DeputyCall::State::resting || WSTOPSIG(stops.at(tid)) != SIGTRAP || t.stands) continue;
        // The injected calls would hide for how long it has waited.
        t.call.run_at_home(), wait_on_at_home(t), t.call.rest();
    }
    return Image::decode(writes.encode(image));
}

Result<std::vector<SavedTimer>> list_timers(const DeputyProcess& p) {
    auto text = read_proc_file(fmt::format("/proc/{}/timers", p.pid.value));
    OMX_TRY(parse_cpu_timers(text, p.pid, p.threads.size(), p.ids.finder()));
    const auto listed = OMX_VALUE(parse_timers(text));
    std::vector<SavedTimer> timers;
    for (const auto& timer : listed) {
        const int notify = timer.silent ? SIGEV_NONE : timer.thread.value ? SIGEV_THREAD_ID : SIGEV_SIGNAL;
        const auto thread = timer.thread.value ? static_cast<pid_t>(p.ids.id_of(timer.thread)) : 0;
        timers.push_back({timer.number, timer.clock, notify, timer.signal, timer.value, thread});
    }
    std::ranges::sort(timers, {}, &SavedTimer::id);
    return timers;
}

std::vector<PendingSignal> pending_signals_of(const Image& image) {
    std::vector<PendingSignal> pending;
    for (const auto& info : queued_signals(image.threads.front().tid, SignalQueue::of_process))
        pending.push_back({HomeTid(), info});
    for (const auto& thread : image.threads)
        for (const auto& info : queued_signals(thread.tid, SignalQueue::of_thread))
            if (!is_announcement(info)) pending.push_back({thread.tid, info});
    return pending;
}

// A timer that expires meanwhile must count once: as a pending signal, or with the time that was left.
void ask_timers(CallInjector& lead, Image& image, SavedProcess& saved) {
    for (size_t before = SIZE_MAX; (image.pending = pending_signals_of(image)).size() != before && lead.status();) {
        before = image.pending.size();
        for (auto& timer : saved.timers) {
            lead.require("asking for a timer", SYS_timer_gettime, timer.id, lead.scratch());
            timer.setting = lead.get<itimerspec>();
        }
        for (size_t which = 0; which < saved.interval_timers.size(); which++) {
            lead.require("asking for a timer", SYS_getitimer, which, lead.scratch());
            saved.interval_timers.at(which) = lead.get<itimerval>();
        }
    }
}

void ask_about_process(CallInjector& lead, Image& image, SavedProcess& saved) {
    constexpr int kGetPermittedRegisters = 0x1022;
    for (size_t signal = 1; signal <= image.actions.size(); signal++) {
        lead.require("asking for a signal's action", SYS_rt_sigaction, signal, 0, lead.scratch(), sizeof(uint64_t));
        image.actions.at(signal - 1) = lead.get<SignalAction>();
    }
    note_memory_answers(image, lead.call_all(asking_about_memory()));
    saved.is_subreaper = lead.call(SYS_prctl, PR_GET_CHILD_SUBREAPER, lead.scratch()) == 0 && lead.get<int>();
    saved.huge_page_flags = static_cast<uint32_t>(std::max<int64_t>(0, lead.call(SYS_prctl, PR_GET_THP_DISABLE)));
    if (lead.call(SYS_arch_prctl, kGetPermittedRegisters, lead.scratch()) == 0)
        saved.permitted_registers = lead.get<uint64_t>();
    auto usage_of = [&](int whom) { return lead.call(SYS_getrusage, whom, lead.scratch()), lead.get<rusage>(); };
    saved.cpu = plus_usage(saved.cpu, usage_of(RUSAGE_SELF), usage_of(RUSAGE_CHILDREN));
    ask_timers(lead, image, saved);
}

void ask_about_thread(CallInjector& thread, ThreadState& state, SavedThread& saved) {
    constexpr int kPriorityOfThread = 1;
    thread.call_all(asking_about_thread(thread.scratch()));
    note_answers(state, thread.get<ThreadAnswers>());
    thread.call(SYS_prctl, PR_GET_NAME, thread.scratch());
    saved.name = thread.get<decltype(saved.name)>();
    thread.call(SYS_prctl, PR_GET_PDEATHSIG, thread.scratch());
    saved.death_signal = thread.get<int32_t>();
    saved.io_priority = static_cast<int32_t>(thread.call(SYS_ioprio_get, kPriorityOfThread));
    saved.timer_slack_ns = static_cast<uint64_t>(thread.call(SYS_prctl, PR_GET_TIMERSLACK));
    saved.has_no_new_privileges = thread.call(SYS_prctl, PR_GET_NO_NEW_PRIVS) == 1;
    thread.call(SYS_getrusage, RUSAGE_THREAD, thread.scratch());
    saved.cpu = plus_usage(saved.cpu, thread.get<rusage>());
}

Status ask_threads(DeputyInjector& injector, uint64_t instruction, ThreadStops& stops, Image& image,
                   SavedProcess& saved, Ranges& holes) {
    std::deque<BorrowedThread> threads;
    for (const auto& thread : image.threads) threads.emplace_back(injector, thread.tid, instruction);
    auto& lead = threads.front();
    auto page =
        lead.require("mapping a page", SYS_mmap, 0, kPage, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1);
    Status asked = lead.status();
    if (asked) {
        for (auto& thread : threads) thread.use_scratch(static_cast<uint64_t>(page));
        image.locks_future = ask_for_future_locks(lead, 0);
        for (size_t i = 0; i < image.threads.size() && asked; i++) {
            ask_about_thread(threads[i], image.threads[i], saved.threads[i]);
            asked = threads[i].status();
        }
        if (asked) ask_about_process(lead, image, saved), holes = ask_for_holes(lead), asked = lead.status();
        lead.call(SYS_munmap, page, kPage);
    }
    for (auto& thread : threads) {
        auto stop = thread.stop_where_calls_restart();
        if (!stop) return thread.status();
        stops[thread.tid()] = *stop;
    }
    return asked;
}

}  // namespace

std::optional<int64_t> inject_prctl(DeputyProcess& p, DeputyInjector& injector, ThreadStops& stops, int option,
                                    uint64_t value) {
    auto instruction = tracee::syscall_instruction_in(HomeTid(p.pid.value));
    if (!instruction && p.vdsos && p.vdsos->machines.start)
        instruction = tracee::syscall_instruction_at(p.vdsos->machines.start);
    for (const auto& [tid, t] : p.threads) {
        user_regs_struct regs{};
        bool is_behind_call = tracee::registers(tid, regs) && static_cast<int64_t>(regs.orig_rax) >= 0 &&
                              begins_again(-static_cast<int64_t>(regs.rax));
        if (!instruction && is_behind_call) instruction = regs.rip - 2;
    }
    HomeTid lead(p.pid.value);
    if (!instruction) return std::nullopt;
    return injector.call_in_place(lead, *instruction, SYS_prctl, {static_cast<uint64_t>(option), value}, stops[lead]);
}

Result<ProcessDump> dump_process(DeputyProcess& p, DeputyInjector& injector, ThreadStops& stops,
                                 const FreezeTerms& terms) {
    HomeTid lead(p.pid.value);
    auto vdsos = vdsos_of(lead);
    auto instruction = tracee::syscall_instruction_in(lead);
    if (!instruction) return fail("it has unmapped or disabled its vDSO, as valgrind does");
    auto timers = OMX_VALUE(list_timers(p));
    auto image = OMX_VALUE(read_threads(p, vdsos, stops));
    auto remote_cpu = p.remote_cpu;
    remote_cpu.commit();
    SavedProcess saved{.home_pid = p.pid.value, .timers = std::move(timers)};
    saved.cpu = remote_cpu.total().value_or(CpuTimeUsed());
    const auto& children = p.usage.children(is_reaped);
    saved.cpu.childrens_user_us += children.user_us, saved.cpu.childrens_system_us += children.system_us;
    saved.is_stopped = WSTOPSIG(stops.at(lead)) != SIGTRAP;
    for (const auto& thread : image.threads) saved.threads.push_back({.cpu = remote_cpu.of_thread(thread.tid)});
    auto ids = p.ids;
    Ranges holes;
    OMX_TRY(ask_threads(injector, *instruction, stops, image, saved, holes));
    // Under Yama only a process's ancestors could read it. In a restored job the saver owns the user namespace.
    if (ptrace_scope() != 0 && !ids.is_nested())
        injector.call_in_place(lead, *instruction, SYS_prctl, {PR_SET_PTRACER, static_cast<uint64_t>(terms.saver)},
                               stops[lead]);
    auto as_it_sees = [&](HomeTid& tid) { tid = HomeTid(tid.value ? static_cast<pid_t>(ids.id_of(tid)) : 0); };
    for (auto& thread : image.threads) as_it_sees(thread.tid);
    for (auto& signal : image.pending) as_it_sees(signal.tid);
    image.pid = HomePid(saved.pid = image.threads.front().tid.value);
    saved.image = to_bytes(image);
    if (saved.image.size() > kMaxFrameBytes / 2) return fail("it has too many threads");
    return ProcessDump{std::move(saved), std::move(holes)};
}

}  // namespace omx
