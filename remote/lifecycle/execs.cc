// execve: home's deputy really execs. If that works, the guest's thread, held before its own execve, executes the stub
// instead, which ends all other threads and lets go of shared memory as every exec does; then the new image is
// restored.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/dump/capture.h"
#include "loader/image/thread_state.h"
#include "remote/files/cache/metadata_cache.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"

namespace omx {
namespace {

constexpr uint64_t kRedZone = 128;

// argv = {path, NULL}, envp = {NULL}, and the path, as they lie in the guest's memory.
struct ExecStrings {
    uint64_t argv[2];
    uint64_t envp[1];
    char path[8];
};

ExecStrings exec_strings_at(GuestAddr at) {
    return {.argv = {at.value + offsetof(ExecStrings, path), 0}, .envp = {0}, .path = "/stub"};
}

// Any private writable mapping will do: its content is of no use to anybody after the exec.
std::optional<GuestAddr> writable_place(HomeTid tid) {
    for (auto& e : maps_of(tid))
        if ((e.prot & PROT_WRITE) && !e.shared) return GuestAddr(e.end - sizeof(ExecStrings));
    return std::nullopt;
}

}  // namespace

static std::optional<GuestAddr> write_exec_strings(GuestThread&, const user_regs_struct&);

void Restorer::request_exec(Thread& t) {
    auto& r = t.at_stop;
    auto args = call_arguments(r);
    auto nr = static_cast<uint32_t>(r.orig_rax);
    auto placement = place_of(nr, args);
    if (placement.place != Place::life) return forwarder_.go_home_for(t, 0, nr, args, placement.why);
    if (auto result = metadata_.look_up(t, nr, args).result) return one_way_.count_lookups(nr), injector_.skip_held_call(t, *result);
    masks_.tell_mask(t);
    if (hands_back_before_exec(t)) return injector_.rerun_held_call(t);
    auto goes_on = [](auto& timer) { return timer.first < 0 && timer.second.expires_ns; };        // see on_exec_event
    args[5] = std::ranges::any_of(t.process->cpu_timers, goes_on) ? kKeepsItsNode : 0;
    forwarder_.forward(t, 0, nr, args);
}

void Restorer::exec_stub(Thread& t) {
    auto regs = t.at_stop;
    auto at = write_exec_strings(t, regs);
    if (!at) return image_failed(t.process->pid, "no writable memory is left in the process that executes");
    regs.orig_rax = SYS_execve;
    regs.rdi = at->value + offsetof(ExecStrings, path);
    regs.rsi = at->value + offsetof(ExecStrings, argv);
    regs.rdx = at->value + offsetof(ExecStrings, envp);
    tracee::set_registers(t.tid, regs);
    injector_.resume(t, {PTRACE_SYSCALL, 0});                 // to the exec event, or to the call's end if it fails
}

static std::optional<GuestAddr> write_exec_strings(GuestThread& t, const user_regs_struct& regs) {
    auto& memory = t.process->memory;
    memory.through(t.tid);
    GuestAddr below_stack((regs.rsp - kRedZone - sizeof(ExecStrings)) & ~uint64_t{15});
    auto strings = exec_strings_at(below_stack);
    if (memory.write(below_stack, std::as_bytes(std::span(&strings, 1))) == sizeof strings) return below_stack;
    auto elsewhere = writable_place(t.tid);
    if (!elsewhere) return std::nullopt;
    strings = exec_strings_at(*elsewhere);
    if (memory.write(*elsewhere, std::as_bytes(std::span(&strings, 1))) != sizeof strings) return std::nullopt;
    return elsewhere;
}

// The process has one thread now, with the leader's number, whoever called execve; descriptors of ours are closed.
void Restorer::on_exec_event(Thread& t) {
    auto& p = *t.process;
    auto threads = p.threads;
    registry_.forget(p, ProgramEnd::exec);
    auto restore = restores_.find(p.pid);
    auto caller = restore == restores_.end() ? nullptr : guests_.thread(restore->second->tid);
    auto told = caller ? caller->told_cpu_time : ToldCpuTime{};
    auto& leader = guests_.only_leader_left(p);
    leader.told_cpu_time = told;
    p.stage = Process::Stage::restoring;
    p.installed = std::make_shared<InstalledFiles>();
    restoring_begins(p);
    p.space = std::make_shared<LazySpace>();
    p.memory.replaced(p.space);
    p.memory.through(leader.tid);
    for (pid_t tid : threads) {
        if (tid == p.pid.value) clones_.clone_lost_caller(HomeTid(tid));
        else clones_.clone_lost_thread(HomeTid(tid));
    }
    source_.bring_who_is_alone();
    injector_.resume(leader);
}

}  // namespace omx
