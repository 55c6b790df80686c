#include "supervisor/cli/mount/mounted_nodes.h"

#include "loader/os/task_status.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/links/control/asking.h"

namespace omx {
namespace {

std::string directory_for(std::string node) {
    std::ranges::replace(node, '/', '_');
    return node == kHere || node == "." || node == ".." ? node + "-node" : node;
}

HomePid process_of(HomeTid tid) { return HomePid(static_cast<pid_t>(TaskStatus(tid).number("Tgid").value_or(0))); }

}  // namespace

// Without a daemon the last list stays, so that files go on working while it restarts.
void MountedNodes::refresh() {
    if (std::chrono::steady_clock::now() < fresh_until_) return;
    auto rows = nodes_of_cluster();
    fresh_until_ = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    if (!rows) return;
    listed_.clear();
    std::ranges::stable_sort(*rows, {}, &NodeRow::age_s);
    std::map<std::string, int> live;
    for (const auto& row : *rows) live[row.name] += row.unusable.empty();
    for (const auto& row : *rows) {
        // One directory must never stand for two machines in turn.
        auto name = directory_for(live[row.name] > 1 ? row.name + "@" + row.address : row.name);
        if (row.is_home) home_ = name;
        if (row.unusable == kNodeHasStopped || !listed_.insert(name).second) continue;
        nodes_.try_emplace(name, row.name).first->second.set_address(row.address);
    }
}

std::set<std::string> MountedNodes::names() {
    std::lock_guard guard(mutex_);
    refresh();
    return listed_;
}

FileNode* MountedNodes::find(const std::string& name) {
    std::lock_guard guard(mutex_);
    refresh();
    return listed_.contains(name) ? &nodes_.at(name) : nullptr;
}

std::string MountedNodes::name_for(HomeTid caller) {
    if (auto pid = process_of(caller); supervisor_of(pid)) {
        std::lock_guard guard(asking_);
        auto standing = standing_in_job(pid);
        if (!standing) return {};
        if (standing->placed.place != "home") return directory_for(standing->placed.place);
    }
    std::lock_guard guard(mutex_);
    refresh();
    return home_;
}

void MountedNodes::count(HomeTid tid, const FileNode& node, int64_t bytes) {
    std::lock_guard guard(traffic_mutex_);
    if (!reporter_.joinable()) reporter_ = std::jthread(std::bind_front(&MountedNodes::report_traffic, this));
    if (traffic_.empty()) has_traffic_.notify_one();
    traffic_[{tid, &node}] += std::clamp<int64_t>(bytes, 0, INT32_MAX);
}

void MountedNodes::report_traffic(const std::stop_token& stop) {
    constexpr std::chrono::duration<float> kInterval{0.4F};
    for (std::unique_lock lock(traffic_mutex_); has_traffic_.wait(lock, stop, [this] { return !traffic_.empty(); });
         lock.lock()) {
        has_traffic_.wait_for(lock, stop, kInterval, [] { return false; });
        auto counted = std::exchange(traffic_, {});
        lock.unlock();
        DataTraffic report;
        for (const auto& [key, bytes] : counted)
            report.flows.push_back(
                {process_of(key.first).value, key.second->name(), static_cast<float>(bytes) / kInterval.count()});
        std::ignore = tell_daemon({report}, daemon_socket_name());
    }
}

}  // namespace omx
