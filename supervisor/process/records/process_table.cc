#include "supervisor/process/records/process_table.h"

#include <algorithm>

#include "protocol/recorder/precondition.h"

namespace omx {

DeputyThread* ProcessTable::thread(HomeTid tid) {
    auto it = threads_.find(tid);
    return it == threads_.end() ? nullptr : it->second;
}

DeputyProcess* ProcessTable::process(HomePid pid) {
    auto it = processes_.find(pid);
    return it == processes_.end() ? nullptr : it->second.get();
}

DeputyThread& ProcessTable::add_thread(Process& p, HomeTid tid, unsigned slot) {
    auto t = std::make_unique<Thread>(Thread{.tid = tid, .process = &p, .slot = slot});
    auto& added = *t;
    retired_.add(std::exchange(p.threads[tid], std::move(t)));
    threads_[tid] = &added;
    return added;
}

void ProcessTable::remove_thread(Process& p, HomeTid tid) {
    auto entry = p.threads.extract(tid);
    if (!OMX_EXPECT(entry, tid.value)) return;
    auto& removed = entry.mapped();
    // A new task may have the id already.
    if (thread(tid) == removed.get()) threads_.erase(tid);
    if (!removed->call.has_ended()) removed->call.end();
    retired_.add(std::move(removed));
}

void ProcessTable::remove_process(HomePid pid) {
    auto entry = processes_.extract(pid);
    if (!entry) return;
    auto& p = *entry.mapped();
    while (!p.threads.empty()) remove_thread(p, p.threads.begin()->first);
    retired_.add(std::move(entry.mapped()));
}

DeputyProcess& ProcessTable::replace_process(HomePid pid) {
    remove_process(pid);
    return add_process(pid);
}

size_t threads_away(const ProcessTable& table) {
    size_t threads = 0;
    for (const auto& [pid, p] : table.processes())
        threads += p->state.is_remote() && !p->state.is_held_at_exec() ? p->threads.size() : 0;
    return threads;
}

size_t ProcessTable::count_away() const {
    auto needs_us = [](auto& p) {
        return p.second->state.is_remote() || p.second->homecoming || p.second->departure || p.second->borrowed;
    };
    return static_cast<size_t>(std::ranges::count_if(processes(), needs_us));
}

std::unique_ptr<DeputyProcess> ProcessTable::withdraw(Process& p) {
    for (auto& [tid, t] : p.threads) threads_.erase(tid);
    return std::move(processes_.extract(p.pid).mapped());
}

DeputyProcess& ProcessTable::put_back(std::unique_ptr<Process> p) {
    for (auto& [tid, t] : p->threads) threads_[tid] = t.get();
    agenda_.push_back(p->pid);
    auto& place = processes_[p->pid];
    retired_.add(std::exchange(place, std::move(p)));
    return *place;
}

}  // namespace omx
