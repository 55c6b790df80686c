#include "remote/daemon/limits/autogroup_shares.h"

#include <algorithm>
#include <cmath>
#include <ranges>
#include <sstream>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "protocol/base/descriptor_io.h"

namespace omx {
namespace {

// The kernel accepts ten changes a second from all ordinary users together, and new guests need some of those.
constexpr std::chrono::microseconds kBetweenChanges{250'000};

std::string autogroup_file(HomePid pid) { return fmt::format("/proc/{}/autogroup", pid.value); }

bool has_runnable_thread(HomePid pid) {
    return std::ranges::any_of(tasks_of(pid), [&](HomeTid tid) { return is_runnable(thread_stat_text(pid, tid)); });
}

// False if this group cannot be changed at all.
bool try_to_renice(const Autogroup& group, int nice) {
    const auto written = write_text_file(autogroup_file(group.member), std::to_string(nice));
    return written || written.error().code == EAGAIN;
}

// Busy groups come first, and among them the one that weighs most above its due. False if nothing is left to do.
bool correct_one(const std::vector<Autogroup>& groups, const std::vector<int>& wanted) {
    std::vector<size_t> wrong;
    for (size_t i = 0; i < groups.size(); i++)
        if (groups[i].nice != wanted[i]) wrong.push_back(i);
    std::ranges::sort(wrong, {}, [&](size_t i) { return std::pair(!groups[i].is_busy, groups[i].nice - wanted[i]); });
    return std::ranges::any_of(wrong, [&](size_t i) { return try_to_renice(groups[i], wanted[i]); });
}

}  // namespace

std::vector<int> fair_nice_values(std::span<const Autogroup> groups, bool may_favour) {
    constexpr int kNicest = 19;
    constexpr double kWeightPerStep = 1.25;
    std::map<Share, double> busy;
    for (const auto& group : groups)
        if (group.is_busy) busy[group.share]++;
    double fewest = INFINITY, most = 0;
    for (auto [share, count] : busy) fewest = std::min(fewest, count), most = std::max(most, count);
    auto steps = [&](double count) {
        return static_cast<int>(std::lround(std::log(count / fewest) / std::log(kWeightPerStep)));
    };
    auto value_for = [&](const Autogroup& group) {
        if (!busy.contains(group.share)) return group.usual_nice;
        int least = may_favour ? std::clamp(kNicest - steps(most), 0, group.usual_nice) : group.usual_nice;
        return std::min(kNicest, least + steps(busy.at(group.share)));
    };
    std::vector<int> values;
    std::ranges::transform(groups, std::back_inserter(values), value_for);
    return values;
}

void AutogroupShares::add(pid_t session, Share share, int guest_nice) {
    jobs_[session] = {share, guest_nice};
    if (!next_look_.is_set() && has_several_users()) next_look_.ring_in(kBetweenChanges);
}

bool AutogroupShares::has_several_users() const {
    return std::ranges::any_of(jobs_, [this](auto& each) { return each.second.share != jobs_.begin()->second.share; });
}

std::vector<Autogroup> AutogroupShares::read_groups() const {
    std::map<std::string, Autogroup> by_name;
    auto note = [&](HomePid pid, const Job& job) {
        std::string name, label;
        int nice = 0;
        if (!(std::istringstream(read_proc_file(autogroup_file(pid))) >> name >> label >> nice)) return name;
        auto& group = by_name.try_emplace(name, Autogroup{pid, job.share, false, nice, job.guest_nice}).first->second;
        group.is_busy = group.is_busy || has_runnable_thread(pid);
        return name;
    };
    for (const auto& [session, job] : jobs_) {
        for (auto worker : children_of(HomePid(session))) {
            for (auto guest : children_of(worker)) note(guest, job);
            // Under a --guest-nice a stub is in its worker's group only for a moment, and that group keeps its weight.
            if (auto workers_group = note(worker, job); job.guest_nice != 0) by_name.erase(workers_group);
        }
    }
    auto groups = std::views::values(by_name);
    return {groups.begin(), groups.end()};
}

void AutogroupShares::look() {
    constexpr int64_t kRestPerLook = 50;
    auto cpu_before = std::clock();
    auto groups = read_groups();
    if (!correct_one(groups, fair_nice_values(groups, is_owner_idle_)) && !has_several_users()) return;
    std::chrono::microseconds used((std::clock() - cpu_before) * 1'000'000 / CLOCKS_PER_SEC);
    next_look_.ring_in(std::max(kBetweenChanges, kRestPerLook * used));
}

}  // namespace omx
