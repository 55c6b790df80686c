// Limits that the node's kernel has to keep, because memory and CPU time are used here. Home knows them, changes them
// by its own rules and answers who asks; what it says is followed here. A guest whose new limit is above its hard
// limit on this node goes home.
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include "loader/dump/guest_capture.h"
#include "loader/image/hard_limits.h"
#include "loader/os/task_status.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/links/home/home_session.h"
#include "remote/migration/migration_source.h"

namespace omx {
namespace {

// Not by what home counts: locked memory is asked for each time (finish_lock).
bool is_kept_here(uint32_t resource) {
    return resource == RLIMIT_AS || resource == RLIMIT_DATA || resource == RLIMIT_STACK || resource == RLIMIT_CPU;
}

void limit(HomePid pid, uint32_t resource, uint64_t soft, uint64_t hard) {
    auto what = static_cast<__rlimit_resource>(resource);
    rlimit here{};
    if (prlimit(pid.value, what, nullptr, &here) < 0) return;
    rlimit wanted{std::min<rlim_t>(soft, here.rlim_max), std::min<rlim_t>(hard, here.rlim_max)};
    prlimit(pid.value, what, &wanted, nullptr);
}

// A field of /proc/PID/status that is in kB. Beyond all limits if it can't be read.
uint64_t bytes_of(HomePid pid, std::string_view field) {
    auto kilobytes = TaskStatus(pid).number(field);
    return kilobytes ? *kilobytes << 10 : RLIM_INFINITY;
}

// How much would be locked when the call has been made, or soon after.
uint64_t locked_after(HomePid pid, uint32_t nr, const CallArgs& args) {
    if (nr == SYS_mlockall) return args[0] & MCL_FUTURE ? RLIM_INFINITY : bytes_of(pid, "VmSize");
    uint64_t locked = bytes_of(pid, "VmLck");
    return locked + std::min<uint64_t>(args[1], RLIM_INFINITY - locked);
}

// The kernel cannot lock a page that has not been fetched, or that stays at home.
bool locks_absent_pages(const GuestProcess& p, uint32_t nr, const CallArgs& args) {
    if ((p.space->empty() && !p.memory.remote_file) || nr == SYS_mmap || (nr == SYS_mlockall && !(args[0] & MCL_CURRENT))) return false;
    return std::ranges::any_of(maps_of(p.pid), [&](const MapsEntry& e) {
        bool is_meant = nr == SYS_mlockall || (e.end > args[0] && (e.start <= args[0] || e.start - args[0] < args[1]));
        return is_meant && (is_remote_memory(e) || p.space->file(e.id().device, e.inode));
    });
}

}  // namespace

// Not before all is mapped: the stub's own needs are not the program's.
void apply_limits(HomePid pid, const NodeLimits& l) {
    limit(pid, RLIMIT_AS, l.as_soft, l.as_hard);
    limit(pid, RLIMIT_DATA, l.data_soft, l.data_hard);
    limit(pid, RLIMIT_STACK, l.stack_soft, l.stack_hard);
    limit(pid, RLIMIT_CPU, l.cpu_soft, l.cpu_hard);
}

// What a call of the setrlimit family wants. Before it is made: old and new limit may be one place in memory.
std::optional<rlimit> wanted_limit(GuestThread& t, uint32_t nr, const CallArgs& args) {
    if (nr != SYS_setrlimit && nr != SYS_prlimit64) return std::nullopt;
    uint64_t at = args[nr == SYS_prlimit64 ? 2 : 1];
    t.process->memory.through(t.tid);
    return at ? read_at<rlimit>(t.process->memory, at) : std::nullopt;
}

// Home has let a limit be changed, perhaps another process's. The caller has not been answered yet.
void GuestMappings::follow_limit(Thread& t, const GuestCall& call) {
    auto wanted = std::exchange(t.wanted_limit, std::nullopt);
    bool any_process = call.nr == SYS_prlimit64;
    auto resource = static_cast<uint32_t>(call.args[any_process ? 1 : 0]);
    if (!wanted) return;
    HomePid pid(any_process && call.args[0] ? guests_.meant_by(*t.process, static_cast<pid_t>(call.args[0])).value : t.process->pid.value);
    auto p = guests_.process(pid);
    if (p && resource == RLIMIT_CPU)                               // what was left of the old one says nothing now
        for (int signal : {SIGXCPU, SIGKILL}) p->cpu_timers.erase(limit_timer(signal));
    if (p && resource == RLIMIT_CORE) p->core.soft = wanted->rlim_cur;
    rlimit here{};
    if (!p || !is_kept_here(resource) || prlimit(pid.value, static_cast<__rlimit_resource>(resource), nullptr, &here) < 0) return;
    limit(pid, resource, wanted->rlim_cur, wanted->rlim_max);
    auto fits = check_limit(static_cast<int>(resource), *wanted, here.rlim_max);
    if (fits || p->stage != Process::Stage::running) return;
    source_.bring_home(*p, fits.error().what, std::string(call_name(call.nr)));
}

// Home has said how much its process may lock: by its limit, or all if it is privileged. This kernel then decides, if
// it is allowed to lock that much itself.
void GuestMappings::finish_lock(Thread& t, const GuestCall& call, const Reply& reply) {
    Reader r(reply.attachment);
    auto most = r.get<uint64_t>();
    if (!r.finished()) return session_.link_ended({"home's answer to mlock makes no sense", EPROTO});
    t.call.end();
    if (locks_absent_pages(*t.process, call.nr, call.args))
        return forwarder_.go_home_for(t, call.notification, call.nr, call.args, "it locks memory that is not all on the node");
    auto pid = t.process->pid;
    rlimit here{};
    if (prlimit(pid.value, RLIMIT_MEMLOCK, nullptr, &here) < 0) here.rlim_max = 0;
    if (most > here.rlim_max && locked_after(pid, call.nr, call.args) > here.rlim_max)
        return forwarder_.go_home_for(t, call.notification, call.nr, call.args, "the node doesn't let it lock so much memory");
    limit(pid, RLIMIT_MEMLOCK, most, here.rlim_max);
    if (call.nr == SYS_mlockall && (call.args[0] & MCL_FUTURE)) t.process->locks_future = uint32_t(call.args[0]);
    t.process->listener->proceed(call.notification);
}

}  // namespace omx
