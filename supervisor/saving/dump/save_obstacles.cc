#include "supervisor/saving/dump/save_obstacles.h"

#include <sys/xattr.h>

#include "loader/dump/held_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/task_status.h"
#include "loader/procfs/maps.h"
#include "supervisor/checkpoints/pages/secrecy.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/saving/dump/kernel_objects.h"
#include "supervisor/saving/dump/memory_dump.h"

namespace omx {
namespace {

// It reads only /proc. A copy of a descriptor would need more rights, and would keep a pipe or a lock alive.
class ObstacleSearch {
public:
    ObstacleSearch(const std::vector<TreeMember>& tree, const StandardStreams& at_its_start, bool includes_secrets)
        : first_(tree.front().pid), includes_secrets_(includes_secrets) {
        streams_.insert(at_its_start.begin(), at_its_start.end());
        for (const auto& member : tree) {
            members_.push_back({.home_pid = member.pid.value});
            auto streams = standard_streams_of(member.pid);
            streams_.insert(streams.begin(), streams.end());
            for (const auto& [link, number] : descriptors_by_name(HomeTid(member.pid.value))) links_.insert(link);
        }
    }

    Status check(const TreeMember& member, bool is_guest) {
        HomeTid tid(member.pid.value);
        if (member.tracer.value && !supervisor_of(member.pid))
            return fail(fmt::format("process {} traces it", member.tracer.value));
        if (TaskStatus(tid).has_filter_of_its_own()) return fail("it has a system call filter");
        if (!check_dumpable(tid))
            return includes_secrets_ ? Status() : fail(fmt::format("it is non-dumpable{}", kSecrets));
        SavedProcess process{.home_pid = tid.value};
        OMX_TRY(describe_process(process, first_));
        for (const auto& [link, number] : descriptors_by_name(tid))
            if (auto checked = check_descriptor(fmt::format("/proc/{}/fd/{}", tid.value, number), link); !checked)
                return fail(fmt::format("descriptor {} is {}", number, checked.error().what));
        return is_guest ? Status() : check_memory(member.pid);
    }

private:
    Status check_descriptor(const std::string& path, const std::string& link) {
        if (link.starts_with("anon_inode:")) return check_anonymous_inode(link);
        struct stat facts{};
        if (!cached_stat(path, facts)) return {};
        bool is_stream = streams_.contains({facts.st_dev, facts.st_ino});
        if (S_ISCHR(facts.st_mode) || S_ISBLK(facts.st_mode)) return is_terminal(facts) ? Status() : check_device(link);
        if (S_ISSOCK(facts.st_mode)) return check_socket(path, facts.st_ino, is_stream);
        if (!S_ISFIFO(facts.st_mode) || is_stream) return {};
        if (!outside_) outside_.emplace(members_);
        return outside_->holder_of(link, facts.st_ino) ? fail("a pipe to a process outside the job") : Status();
    }

    [[nodiscard]] Status check_socket(const std::string& path, uint64_t inode, bool is_stream) const {
        std::string protocol(32, '\0');
        if (getxattr(path.c_str(), "system.sockprotoname", protocol.data(), protocol.size()) < 0) return {};
        if (!protocol.starts_with("UNIX")) return fail("a network socket");
        auto socket = inspect_unix_socket(inode);
        bool leads_out = socket && socket->peer && !links_.contains(fmt::format("socket:[{}]", socket->peer));
        if (!leads_out || is_stream || leads_to_name_service(*socket)) return {};
        return fail("a connection to a process outside the job");
    }

    [[nodiscard]] Status check_memory(HomePid pid) const {
        auto directory = ProcDir::open(pid);
        if (!directory) return {};
        for (const auto& mapping : read_smaps(*directory).value_or(std::vector<MapsEntry>()))
            if (!mapping.is_kernels_data() && !mapping.is_vdso()) OMX_TRY(check_mapping(mapping, includes_secrets_));
        return {};
    }

    HomePid first_;
    bool includes_secrets_;
    std::vector<SavedProcess> members_;
    std::set<FileId> streams_;
    std::set<std::string> links_;
    std::optional<OutsideHolders> outside_;
};

}  // namespace

std::map<HomePid, std::string> find_save_obstacles(const std::vector<TreeMember>& tree, const std::set<HomePid>& guests,
                                                   const StandardStreams& at_its_start, bool includes_secrets) {
    std::map<HomePid, std::string> obstacles;
    if (tree.empty()) return obstacles;
    ObstacleSearch search(tree, at_its_start, includes_secrets);
    for (const auto& member : tree) {
        auto checked = member.is_zombie ? Status() : search.check(member, guests.contains(member.pid));
        if (!checked && !TaskStatus(member.pid).has_ended())
            obstacles[member.pid] = refusal_about(member.pid.value, checked.error().what).error().what;
    }
    return obstacles;
}

}  // namespace omx
