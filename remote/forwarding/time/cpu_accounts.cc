// CPU time as a guest is told it: what its deputy has used at home, which home's kernel says, and what the guest has
// used here.
#include <sys/syscall.h>

#include <algorithm>

#include "protocol/base/time_units.h"
#include "remote/forwarding/time/timekeeper.h"

namespace omx {
uint64_t Timekeeper::restoring_ns(const CpuClock& clock) {
    auto p = guests_.process(clock.pid);
    return p ? p->cpu.restoring_ns : 0;
}

std::optional<uint64_t> Timekeeper::used_here(const CpuClock& clock) {
    auto p = guests_.process(clock.pid);
    auto ns = read_cpu_clock(clock, restoring_ns(clock));
    if (ns && p && !clock.tid.value) *ns += p->cpu.earlier.total_us() * 1000;
    return ns;
}

// What a process uses between these is its stub's and its image's, not its program's.
void restoring_begins(GuestProcess& p) { p.cpu.restoring_since = read_cpu_clock({p.pid, HomeTid()}, 0).value_or(0); }
void restoring_ends(GuestProcess& p) {
    p.cpu.restoring_ns += read_cpu_clock({p.pid, HomeTid()}, 0).value_or(0) - p.cpu.restoring_since;
}

std::optional<int64_t> Timekeeper::answer_usage(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    p.memory.through(t.tid);
    const auto result = p.cpu.at_home.repeat(t.tid, nr, args, p.memory);
    if (result) add_cpu_time(t, {.nr = nr, .args = args}, *result);
    return result;
}

void Timekeeper::on_home_answer(Thread& t, const GuestCall& call, int64_t result) {
    t.process->cpu.at_home.remember(t.tid, call.nr, call.args, result, call.since, t.process->memory);
    add_cpu_time(t, call, result);
}

// Home's answer is in the guest's memory; the node's part is added there.
void Timekeeper::add_cpu_time(Thread& t, const GuestCall& call, int64_t result) {
    auto& p = *t.process;
    auto& memory = p.memory;
    auto own = [&](HomeTid tid) {
        bool leader = !tid.value || tid.value == p.pid.value;
        auto use = cpu_use(p.pid, tid, leader ? p.cpu.restoring_ns : 0, tid.value ? t.told_cpu_time : p.cpu.told);
        if (!tid.value) use.add(p.cpu.earlier);
        return use;
    };
    switch (call.nr) {
        case SYS_clock_gettime: return add_to_clock(t, call.args);
    case SYS_getrusage: {
        auto who = static_cast<int32_t>(call.args[0]);
        return add_to_rusage(memory, call.args[1], who == RUSAGE_CHILDREN ? p.cpu.children : own(who == RUSAGE_THREAD ? t.tid : HomeTid()));
    }
    case SYS_times: return add_to_times(memory, call.args[0], own(HomeTid()), p.cpu.children);
    default:
        if (auto child = EndedChild::of(call.nr, call.args, result, memory)) add_use_of_child(p, *child);
    }
}

void Timekeeper::add_to_clock(Thread& t, const CallArgs& args) {
    auto& p = *t.process;
    auto clock = guests_.clock_meant_by(t, static_cast<int32_t>(args[0]));
    if (!clock) return;
    auto here = used_here(*clock);
    change_in<timespec>(p.memory, args[1], [&](timespec& time) {
        auto at_home = static_cast<uint64_t>(in_ns(time));
        if (auto whose = clock->tid.value ? guests_.thread(clock->tid) : nullptr) whose->home_cpu_ns = at_home;
        if (clock->pid == p.pid && !clock->tid.value) p.cpu.home_ns = at_home;
        if (here) time = as_timespec(at_home + *here);
    });
}

// A child that ended here has been waited for at home.
void Timekeeper::add_use_of_child(Process& parent, const EndedChild& child) {
    auto ended = ended_use_.find(HomePid(child.id));
    if (ended == ended_use_.end() || parent.container) return;        // A home that sends containers adds this itself.
    auto use = ended->second.own;
    use.add(ended->second.children);
    add_to_rusage(parent.memory, child.usage_at, use);
    if (!child.is_reaped) return;
    parent.cpu.children.add(use);
    ended_use_.erase(ended);
}

const EndedUse& Timekeeper::keep_use_of_ended(const Process& p, const rusage& usage) {
    auto use = cpu_use(usage);
    use.system_us -= std::min(use.system_us, p.cpu.restoring_ns / 1000);
    // After an exec the process lives on elsewhere, and the kernel may split the sum otherwise than it was told.
    auto& told = p.cpu.told;
    auto total_us = std::max(use.total_us(), told.user_us + told.system_us);
    use.system_us = std::clamp(use.system_us, told.system_us, total_us - told.user_us);
    use.user_us = total_us - use.system_us;
    use.add(p.cpu.earlier);
    return ended_use_[p.pid] = {use, p.cpu.children};
}

// Of a child of somebody here that has ended on another node, or of a process that comes from there, and may have room here.
void Timekeeper::on_used(const UsedFrame& f) {
    auto& used = f.in_all;
    auto p = guests_.process(f.pid);
    auto& [own, children] = ended_use_.try_emplace(f.pid, p ? EndedUse{p->cpu.earlier, p->cpu.children} : EndedUse{}).first->second;
    own.user_us = used.user_us, own.system_us = used.system_us;
    children.user_us = used.childrens_user_us, children.system_us = used.childrens_system_us;
    if (p) take_up_earlier_use(*p);
}

// Before it goes where others than us count. Its clock has shown more digits than these, and doesn't go back.
void Timekeeper::tell_use(Process& p) {
    for (pid_t id : p.threads) {
        HomeTid tid(id);
        auto own = cpu_use(p.pid, tid, id == p.pid.value ? p.cpu.restoring_ns : 0, guests_.thread(tid)->told_cpu_time);
        link_.send(FrameType::used, 0, UsedFrame{HomePid(id), {own.user_us, own.system_us + 1, 0, 0}});
    }
    auto use = cpu_use(p.pid, HomeTid(), p.cpu.restoring_ns, p.cpu.told);
    use.add(p.cpu.earlier);
    auto shown_us = used_here({.pid = p.pid, .tid = {}}).value_or(0) / 1000 + 1;
    use.system_us += std::max(shown_us, use.total_us()) - use.total_us();
    auto& childrens = p.cpu.children;
    link_.send(FrameType::used, 0, UsedFrame{p.pid, {use.user_us, use.system_us, childrens.user_us, childrens.system_us}});
}

// A process that had come home is here again, or one that has been on another node.
void Timekeeper::take_up_earlier_use(Process& p) {
    auto earlier = ended_use_.extract(p.pid);
    if (earlier) p.cpu.earlier = earlier.mapped().own, p.cpu.children = earlier.mapped().children;
}

}  // namespace omx
