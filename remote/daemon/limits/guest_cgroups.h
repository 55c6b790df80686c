// The cgroups of a node's guests below the daemon's own (v2 or v1): one for all of them, in it one for each user's
// share, and in that one for each job. It owns those directories.
#pragma once
#include <filesystem>
#include <optional>
#include <set>
#include <vector>

#include "policy/memory/memory_limiter.h"
#include "remote/base/task_board.h"
#include "remote/daemon/limits/user_shares.h"

namespace omx {

struct OwnCgroup {
    std::filesystem::path directory;
    bool is_unified = false;
    std::set<std::string> controllers;  // Of memory, pids and cpu.
};
// The calling process's, where they are mounted as usual. `root`: where /proc and /sys are.
std::vector<OwnCgroup> own_cgroups(const std::filesystem::path& root = "/");
// How many more tasks those and their ancestors allow. None: there is no limit.
std::optional<uint64_t> tasks_left(const std::vector<OwnCgroup>&);

class GuestCgroups {
public:
    struct Settings {
        MemoryLimits memory;
        TaskLimits tasks;
        bool lowers_weight = true;
    };
    // Uses those that it may write to. It must be called before the daemon has other children than its log's writer.
    GuestCgroups(const std::vector<OwnCgroup>&, Settings);
    ~GuestCgroups();
    GuestCgroups(const GuestCgroups&) = delete;
    GuestCgroups& operator=(const GuestCgroups&) = delete;

    // As in "memory, pids". Empty: it has none.
    [[nodiscard]] std::string controllers() const;
    [[nodiscard]] bool divides_cpu_time() const;

    // That of all guests, if it lies within a user's systemd instance. Its weight counts only there.
    [[nodiscard]] std::optional<std::filesystem::path> under_user_manager() const;

    // A hard limit below the present use would kill guests. So it is lifted, until `tighten` finds that they have left.
    void reconfigure(Settings);
    void tighten();
    void limit_tasks(pid_t job) const;

    // Before any other call about that job.
    void add(pid_t job, Share share) { shares_[job] = share; }
    // Makes a job's cgroups, and puts the calling process into them.
    void enter(pid_t job) const;
    // Returns how many of its processes the kernel has killed for memory.
    uint64_t remove(pid_t job);

    // Without file caches. `job` 0: of all guests. None without the memory controller.
    [[nodiscard]] std::optional<uint64_t> memory_in_use(pid_t job) const;
    void limit_memory(pid_t job, uint64_t bytes) const;
    [[nodiscard]] uint64_t oom_kills(pid_t job) const;

private:
    [[nodiscard]] const OwnCgroup* with_memory() const;
    [[nodiscard]] std::filesystem::path directory_of(const OwnCgroup& guests, pid_t job) const;

    std::map<pid_t, Share> shares_;
    Settings settings_;
    bool is_lifted_ = false;
    std::vector<OwnCgroup> groups_;            // The directories are those of all guests.
    std::vector<std::filesystem::path> busy_;  // These could not be removed yet.
};

}  // namespace omx
