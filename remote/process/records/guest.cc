#include "remote/process/records/guest.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/result.h"

namespace omx {

GuestThread* Guests::thread(HomeTid tid) {
    auto it = threads_.find(tid);
    return it == threads_.end() ? nullptr : it->second.get();
}

GuestProcess* Guests::process(HomePid pid) {
    auto it = processes_.find(pid);
    return it == processes_.end() ? nullptr : it->second.get();
}

GuestProcess& Guests::add_process(HomePid pid) {
    auto p = std::make_unique<GuestProcess>();
    p->pid = pid;
    p->memory.replaced(p->space);
    auto [it, added] = processes_.emplace(pid, std::move(p));
    OMX_CHECK(added, fmt::format("adding guest {}", pid.value));
    return *it->second;
}

GuestThread& Guests::add_thread(GuestProcess& p, HomeTid tid, pid_t inner) {
    pid_t own_id = tid.value == p.pid.value ? p.own_id() : p.container ? inner : tid.value;
    auto t = std::make_unique<GuestThread>(GuestThread{.tid = tid, .process = &p, .own_id = own_id});
    p.threads.insert(tid.value);
    auto [it, added] = threads_.emplace(tid, std::move(t));
    OMX_CHECK(added, fmt::format("adding thread {} of guest {}", tid.value, p.pid.value));
    return *it->second;
}

HomeTid Guests::meant_by(const GuestProcess& p, pid_t id) const {
    if (!p.container) return HomeTid(id);
    if (id == p.own_id()) return HomeTid(p.pid.value);
    for (auto& [tid, t] : threads_)
        if (t->own_id == id && t->process->container.here == p.container.here) return tid;
    return kNoSuchTask;
}

std::optional<CpuClock> Guests::clock_meant_by(const GuestThread& t, int32_t clock) const {
    return cpu_clock(clock, t.process->pid, t.tid, [&](pid_t id) { return meant_by(*t.process, id); });
}

// A namespace ends with its init, which may leave at any time. And home gives the inode of one that has ended to the next,
// while its killed guests may still be here.
std::shared_ptr<PidNamespace> Guests::pid_namespace_for(InnerPid inner) const {
    for (auto& [pid, p] : processes_)
        if (p->container.at_home.pid_namespace == inner.pid_namespace && !p->container.is_init() && !p->killed) return p->container.here;
    return nullptr;
}

void Guests::remove_thread(HomeTid tid) {
    auto t = thread(tid);
    if (!t) return;
    t->process->threads.erase(tid.value);
    t->exiting = true;
    retired_.add(std::move(threads_.extract(tid).mapped()));
}

void Guests::remove_process(HomePid pid) {
    auto p = process(pid);
    if (!p) return;
    for (pid_t tid : std::set(p->threads)) remove_thread(HomeTid(tid));
    // Others count the users of these.
    p->descriptors = std::make_shared<DescriptorTable>();
    p->container = {};
    retired_.add(std::move(processes_.extract(pid).mapped()));
}

GuestThread& Guests::only_leader_left(GuestProcess& p) {
    for (pid_t tid : std::set(p.threads)) remove_thread(HomeTid(tid));
    return add_thread(p, HomeTid(p.pid.value));
}

size_t Guests::living(const GuestProcess& p) const {
    size_t n = 0;
    for (pid_t tid : p.threads) n += !threads_.at(HomeTid(tid))->exiting;
    return n;
}

void interrupt(const GuestThread& t) {
    if (auto& listener = t.process->listener; listener && listener->stops()) listener->stops()->note_interrupt(t.tid);
    tracee::interrupt(t.tid);
}

bool is_alone(GuestProcess& p) {
    if (std::exchange(p.may_share, false) && !shared_memory_of(p.pid).empty()) p.alone = false;
    if (p.memory.remote_file) p.alone = false;
    return p.alone;
}

bool Guests::may_use(GuestProcess& p, const SnapshotTime& snapshot) {
    if (std::chrono::steady_clock::now() - snapshot.taken > kCacheExpiry) return false;
    if (moments_.now() == snapshot.moment) return true;
    return std::max(p.knows, p.island.looks_up ? moments_.of_names() : 0) <= snapshot.moment && is_alone(p);
}

void Guests::note_use_of_names(GuestThread& t) { t.process->knows = std::max(t.process->knows, moments_.of_names()); }

}  // namespace omx
