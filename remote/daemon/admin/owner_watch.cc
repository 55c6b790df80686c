#include "remote/daemon/admin/owner_watch.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>

#include "loader/os/cpu_usage.h"
#include "policy/cluster/planner.h"

namespace omx {
namespace {

std::vector<std::string> paths_like(const char* directory, std::string_view prefix) {
    std::vector<std::string> paths;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(directory, error), end; entry != end; entry.increment(error))
        if (entry->path().filename().native().starts_with(prefix)) paths.push_back(entry->path());
    return paths;
}

// A wireless mouse has a battery too, whose scope is that device.
bool is_on_battery() {
    return std::ranges::any_of(paths_like("/sys/class/power_supply", ""), [](const std::string& supply) {
        return read_proc_file(supply + "/status") == "Discharging\n" && read_proc_file(supply + "/scope") != "Device\n";
    });
}

// Input sets a terminal's access time, which is what w(1) shows.
double seconds_since_input() {
    time_t last = 0;
    for (const auto& paths : {paths_like("/dev/pts", ""), paths_like("/dev", "tty")})
        for (const auto& path : paths)
            if (struct stat about{}; !path.ends_with("ptmx") && stat(path.c_str(), &about) == 0)
                last = std::max(last, about.st_atime);
    return difftime(time(nullptr), last);
}

}  // namespace

NodeConditions OwnerWatch::look(const Policy& policy, const std::vector<HomePid>& sessions, double now) {
    NodeConditions found{.is_on_battery = sets_node_key(policy, "not-on-battery") && is_on_battery()};
    if (sets_node_key(policy, "only-when-idle"))
        found.idle_s = std::min(seconds_since_input(), seconds_since_load(sessions, now));
    tm local{};
    if (time_t wall = time(nullptr); sets_node_key(policy, "hours")) localtime_r(&wall, &local);
    found.weekday = local.tm_wday;
    found.minute = local.tm_hour * 60 + local.tm_min;
    return found;
}

// A short command, such as one that cron runs, sends no guest away.
double OwnerWatch::seconds_since_load(const std::vector<HomePid>& sessions, double now) {
    constexpr double kLastingS = 5;
    if (!meter_) {
        meter_.emplace();
        last_calm_ = now;
    }
    if (!has_own_users(meter_->measure(sessions, now).outside)) last_calm_ = now;
    if (now - last_calm_ >= kLastingS) last_busy_ = now;
    return now - last_busy_;
}

}  // namespace omx
