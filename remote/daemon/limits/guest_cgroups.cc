#include "remote/daemon/limits/guest_cgroups.h"

#include <fmt/ranges.h>
#include <sys/stat.h>

#include <algorithm>
#include <csignal>
#include <sstream>

#include "loader/os/cpu_usage.h"
#include "loader/os/memory_left.h"
#include "loader/os/proc_fields.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

namespace fs = std::filesystem;

// A twelfth of the default, so that a busy owner keeps more than 90 %.
constexpr int kUnifiedWeight = 8, kLegacyShares = 85;
// The workers count processes exactly. The cgroup's limit leaves room for sessions, workers and the kernel's threads.
constexpr int64_t kTasksBesideGuests = 32;
constexpr std::string_view kPrefix = "omxsup-guests-";

template <class Value>
bool set(const fs::path& file, const Value& value) {
    return write_text_file(file, fmt::format("{}", value)).has_value();
}

std::set<std::string> wanted_among(const std::string& list, char separator) {
    std::set<std::string> found;
    for (const auto& name : split(stripped(list), separator))
        if (name == "memory" || name == "pids" || name == "cpu") found.insert(name);
    return found;
}

const char* memory_limit_file(const OwnCgroup& group) {
    return group.is_unified ? "memory.max" : "memory.limit_in_bytes";
}

void remove_tree(const fs::path& cgroup) {
    std::error_code ignored;
    for (const auto& entry : fs::directory_iterator(cgroup, ignored))
        if (entry.is_directory(ignored)) remove_tree(entry.path());
    rmdir(cgroup.c_str());
}

// Those of daemons that were killed. The kernel removes no cgroup that is in use.
void remove_stale(const fs::path& own) {
    std::error_code ignored;
    for (const auto& entry : fs::directory_iterator(own, ignored)) {
        auto name = entry.path().filename().string();
        if (!name.starts_with(kPrefix)) continue;
        auto daemon = static_cast<pid_t>(std::strtol(name.c_str() + kPrefix.size(), nullptr, 10));
        if (daemon == getpid() || (kill(daemon, 0) < 0 && errno == ESRCH)) remove_tree(entry.path());
    }
}

void enable_below(const fs::path& directory, std::set<std::string>& controllers) {
    std::erase_if(controllers, [&](auto& name) { return !set(directory / "cgroup.subtree_control", "+" + name); });
}

// A v2 cgroup that has controllers for its children may have no processes, so the daemon moves into a child.
bool make_room_below(OwnCgroup& own) {
    std::istringstream list(read_proc_file(own.directory / "cgroup.procs"));
    auto writers = children_of(HomePid(getpid()));  // Of its log.
    for (pid_t pid = 0; list >> pid;)
        if (pid != getpid() && !std::ranges::count(writers, HomePid(pid))) return false;
    auto daemon = own.directory / "omxsup-daemon";
    mkdir(daemon.c_str(), 0755);
    if (!set(daemon / "cgroup.procs", 0)) return false;
    for (auto writer : writers) set(daemon / "cgroup.procs", writer.value);
    enable_below(own.directory, own.controllers);
    return !own.controllers.empty();
}

}  // namespace

std::vector<OwnCgroup> own_cgroups(const fs::path& root) {
    std::vector<OwnCgroup> groups;
    std::istringstream lines(read_proc_file(root / "proc/self/cgroup"));
    for (std::string id, list, name;
         std::getline(lines, id, ':') && std::getline(lines, list, ':') && std::getline(lines, name);) {
        auto directory = root / "sys/fs/cgroup" / list / fs::path(name).relative_path();
        auto controllers = list.empty() ? wanted_among(read_proc_file(directory / "cgroup.controllers"), ' ')
                                        : wanted_among(list, ',');
        if (!controllers.empty()) groups.push_back({directory, list.empty(), controllers});
    }
    return groups;
}

std::optional<uint64_t> tasks_left(const std::vector<OwnCgroup>& groups) {
    std::optional<uint64_t> left;
    for (const auto& group : groups)
        for (auto directory = group.directory; directory.has_relative_path(); directory = directory.parent_path())
            if (auto most = number_in_file(directory / "pids.max"))
                left = std::min(left.value_or(*most),
                                *most - std::min(*most, number_in_file(directory / "pids.current").value_or(0)));
    return left;
}

GuestCgroups::GuestCgroups(const std::vector<OwnCgroup>& candidates, Settings settings) : settings_(settings) {
    for (auto group : candidates) {
        if (access(group.directory.c_str(), W_OK) != 0 || (group.is_unified && !make_room_below(group))) continue;
        remove_stale(group.directory);
        group.directory /= fmt::format("{}{}", kPrefix, getpid());
        if (mkdir(group.directory.c_str(), 0755) != 0) continue;
        if (group.is_unified) enable_below(group.directory, group.controllers);
        if (settings.memory.node != kUnlimited) set(group.directory / memory_limit_file(group), settings.memory.node);
        if (settings.lowers_weight)
            set(group.directory / (group.is_unified ? "cpu.weight" : "cpu.shares"),
                group.is_unified ? kUnifiedWeight : kLegacyShares);
        groups_.push_back(std::move(group));
    }
}

GuestCgroups::~GuestCgroups() {
    for (const auto& group : groups_) remove_tree(group.directory);
}

std::string GuestCgroups::controllers() const {
    std::set<std::string> all;
    for (const auto& group : groups_) all.insert(group.controllers.begin(), group.controllers.end());
    return fmt::format("{}", fmt::join(all, ", "));
}

bool GuestCgroups::divides_cpu_time() const {
    return std::ranges::any_of(groups_, [](auto& group) { return group.controllers.contains("cpu"); });
}

fs::path GuestCgroups::directory_of(const OwnCgroup& guests, pid_t job) const {
    return job ? guests.directory / fmt::format("share-{}/job-{}", shares_.at(job), job) : guests.directory;
}

std::optional<fs::path> GuestCgroups::under_user_manager() const {
    for (const auto& group : groups_)
        if (group.is_unified && group.directory.native().contains(".slice/user@")) return group.directory;
    return std::nullopt;
}

void GuestCgroups::reconfigure(Settings settings) {
    is_lifted_ |= std::exchange(settings_, settings).memory.node != settings.memory.node;
    if (is_lifted_) limit_memory(0, kUnlimited);
}

void GuestCgroups::tighten() {
    if (!is_lifted_ || memory_in_use(0) > soft_limit(settings_.memory.node)) return;
    limit_memory(0, settings_.memory.node);
    is_lifted_ = false;
}

// Never below the present count, since the worker needs some tasks to send guests away.
void GuestCgroups::limit_tasks(pid_t job) const {
    for (const auto& group : groups_) {
        auto directory = directory_of(group, job);
        auto tasks = std::max<uint64_t>(settings_.tasks.job, number_in_file(directory / "pids.current").value_or(0));
        set(directory / "pids.max",
            settings_.tasks.job == TaskLimits::kNone ? "max" : std::to_string(tasks + kTasksBesideGuests));
    }
}

// A share's cgroup stays for its next user, so no session can find it removed.
void GuestCgroups::enter(pid_t job) const {
    for (auto group : groups_) {
        auto directory = directory_of(group, job);
        mkdir(directory.parent_path().c_str(), 0755);
        if (group.is_unified) enable_below(directory.parent_path(), group.controllers);
        mkdir(directory.c_str(), 0755);
        if (settings_.memory.job != kUnlimited) set(directory / memory_limit_file(group), settings_.memory.job);
        set(directory / "cgroup.procs", 0);
    }
    if (settings_.tasks.job != TaskLimits::kNone) limit_tasks(job);
}

uint64_t GuestCgroups::remove(pid_t job) {
    auto kills = oom_kills(job);
    for (const auto& group : groups_) busy_.push_back(directory_of(group, job));
    shares_.erase(job);
    std::erase_if(busy_, [](auto& directory) { return rmdir(directory.c_str()) == 0 || errno != EBUSY; });
    return kills;
}

const OwnCgroup* GuestCgroups::with_memory() const {
    auto found = std::ranges::find_if(groups_, [](auto& group) { return group.controllers.contains("memory"); });
    return found == groups_.end() ? nullptr : &*found;
}

std::optional<uint64_t> GuestCgroups::memory_in_use(pid_t job) const {
    const auto* group = with_memory();
    if (!group) return std::nullopt;
    return cgroup_memory_in_use(directory_of(*group, job), group->is_unified).value_or(0);
}

void GuestCgroups::limit_memory(pid_t job, uint64_t bytes) const {
    if (const auto* group = with_memory()) set(directory_of(*group, job) / memory_limit_file(*group), bytes);
}

uint64_t GuestCgroups::oom_kills(pid_t job) const {
    const auto* group = with_memory();
    if (!group) return 0;
    auto file = directory_of(*group, job) / (group->is_unified ? "memory.events" : "memory.oom_control");
    return field_number(read_proc_file(file), "oom_kill").value_or(0);
}

}  // namespace omx
