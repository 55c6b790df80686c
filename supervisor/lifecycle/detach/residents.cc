#include "supervisor/lifecycle/detach/residents.h"

#include <algorithm>

#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/process/records/new_program.h"
#include "supervisor/base/counters/job_tally.h"
#include "protocol/base/pidfd.h"

namespace omx {

using namespace std::chrono;

namespace {
uint64_t age_ms(HomePid pid) { return KnownProcess{pid, TaskStat(pid)[TaskStat::began]}.age_ms(); }
}  // namespace

// Null: it has ended.
Residents::Resident* Residents::watch(HomePid pid) {
    auto end = open_pidfd(pid.value);
    if (await_exit(end.get(), Deadline())) return nullptr;
    loop_.watch_readable(end.get(), [this, pid, fd = end.get()] {
        // The pidfd can also wake us when a thread's exec replaces the main thread.
        if (await_exit(fd, Deadline())) remove(pid);
    });
    return &residents_.emplace(pid, Resident{.end = std::move(end)}).first->second;
}

void Residents::announce(HomePid pid) {
    auto resident = has(pid) ? &residents_.at(pid) : watch(pid);
    if (resident && !resident->sign) resident->sign = bind_control_socket(pid).value_or(UniqueFd());
}

void Residents::add(PlacedFrame said, std::vector<LeftAsleep> asleep) {
    announce(said.pid);
    if (!has(said.pid)) return;
    auto resident = &residents_.at(said.pid);
    resident->since = steady_clock::now();
    resident->children = children_of(said.pid);
    resident->asleep = std::move(asleep);
    resident->said = std::move(said);
}

void Residents::remove(HomePid pid, bool for_good) {
    if (auto known = residents_.extract(pid)) loop_.unwatch_readable(known.mapped().end.get());
    if (for_good) watch(pid);
}

void Residents::clear() {
    while (!residents_.empty()) remove(residents_.begin()->first);
}

bool Residents::empty() const {
    return std::ranges::none_of(residents_, [](auto& r) { return r.second.said.has_value(); });
}

std::vector<PlacedFrame> Residents::all() const {
    std::vector<PlacedFrame> all;
    for (auto& [pid, resident] : residents_) {
        if (!resident.said || supervisor_of(pid)) continue;
        auto& its = all.emplace_back(*resident.said);
        its.since_ms += static_cast<uint64_t>(duration_cast<milliseconds>(steady_clock::now() - resident.since).count());
        for (size_t i = all.size() - 1; i < all.size(); i++)
            for (auto child : children_of(all[i].pid)) {
                bool is_new = std::ranges::find(resident.children, child) == resident.children.end();
                if (is_new && !residents_.contains(child) && !supervisor_of(child) && !TaskStatus(child).has_ended())
                    all.push_back({.pid = child, .place = "home", .why = all[i].why, .since_ms = age_ms(child)});
            }
    }
    for (auto& each : all) {
        each.program = program_of(each.pid);
        if (auto tracer = TaskStatus(each.pid).number("TracerPid").value_or(0)) each.why = fmt::format("process {} traces it", tracer);
    }
    return all;
}

std::optional<PlacedFrame> Residents::find(HomePid pid) const {
    for (auto& each : all())
        if (each.pid == pid) return each;
    return std::nullopt;
}

}  // namespace omx
