#include "supervisor/saving/dump/process_census.h"

#include <linux/kcmp.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <filesystem>
#include <map>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/words.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/process/open_files/pid_view.h"

namespace omx {
namespace {

bool is_same_place(const std::string& one, const std::string& other) {
    struct stat first{}, second{};
    return stat(one.c_str(), &first) == 0 && stat(other.c_str(), &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

Status check_surroundings(HomeTid tid, HomePid pid, HomePid first) {
    static const TaskStatus ours{HomePid(getpid())};
    const TaskStatus its(tid);
    for (const char* field : {"Uid", "Gid", "CapPrm", "CapEff"})
        if (its.field(field) != ours.field(field))
            return fail("it has another user, group or capabilities than this command; save it with its own");
    auto shares = [](int what, pid_t one, pid_t other) { return syscall(SYS_kcmp, one, other, what, 0, 0) == 0; };
    for (int what : {KCMP_FILES, KCMP_FS})
        if (!shares(what, pid.value, tid.value) || shares(what, pid.value, its.pid("PPid").value))
            return fail("it shares its descriptors or its directory in an unusual way");
    if (tid.value != pid.value) return {};
    HomeTid self(getpid()), model(restored_init_of(first).value ? first.value : self.value);
    for (std::string_view kind : {"user", "mnt", "pid", "pid_for_children", "time", "time_for_children"})
        if (namespace_of(tid, kind) != namespace_of(model, kind.substr(0, kind.find('_'))))
            return fail(
                fmt::format("it has a {} namespace of its own, as in a container", kind.substr(0, kind.find('_'))));
    for (std::string_view kind : {"net", "ipc", "uts"})
        if (namespace_of(tid, kind) != namespace_of(self, kind))
            return fail(fmt::format("it has a {} namespace of its own, as in a container", kind));
    return is_same_place(fmt::format("/proc/{}/root", tid.value), "/") ? Status() : fail("it has changed its root");
}

}  // namespace

HomePid restored_init_of(HomePid pid) {
    for (TaskStatus status(pid); status.ids().size() == 2; status = TaskStatus(pid)) {
        if (status.ids().back() == 1) return status.name() == kRestoredInitName ? pid : HomePid();
        pid = status.pid("PPid");
    }
    return {};
}

pid_t innermost_id_in(std::string_view text, std::string_view field) {
    auto words = field_in(text, field);
    return parse_number<pid_t>(words.substr(words.find_last_of(" \t") + 1)).value_or(0);
}

std::unexpected<Error> refusal_about(pid_t home_pid, std::string_view text) {
    return fail(fmt::format("process {} ({}): {}", home_pid, printable(TaskStatus(HomePid(home_pid)).name()), text));
}

std::vector<TreeMember> find_tree(const std::vector<HomePid>& seeds, const std::set<pid_t>& supervisors) {
    std::map<HomePid, TreeMember> members;
    std::map<HomePid, HomePid> parents;
    std::multimap<HomePid, HomePid> children;
    std::vector<HomePid> tops = seeds;
    auto all_supervisors = find_supervisors();
    for (auto pid : all_processes()) {
        TaskStatus status(pid);
        if (!status.exists() || std::ranges::binary_search(all_supervisors, pid.value)) continue;
        members[pid] = {pid, status.pid("TracerPid"), status.has_ended() && status.number("Threads") <= 1};
        children.emplace(parents[pid] = status.pid("PPid"), pid);
        if (supervisors.contains(members[pid].tracer.value)) tops.push_back(pid);
    }
    std::erase_if(tops, [&](HomePid pid) { return !members.contains(pid) || members[pid].is_zombie; });
    std::set<HomePid> is_top(tops.begin(), tops.end()), seen;
    auto has_top_above = [&](HomePid pid) {
        for (size_t depth = 0; parents.contains(pid) && depth < parents.size(); depth++) {
            pid = parents[pid];
            if (is_top.contains(pid)) return true;
        }
        return false;
    };
    std::erase_if(tops, has_top_above);
    // The leader of a session is older than its members.
    std::ranges::stable_sort(tops, {},
                             [&](HomePid pid) { return pid == seeds.front() ? 0 : TaskStat(pid)[TaskStat::began]; });
    std::vector<TreeMember> tree;
    for (auto top : tops) {
        if (!seen.insert(top).second) continue;
        tree.push_back(members[top]);
        for (size_t i = tree.size() - 1; i < tree.size(); i++)
            for (auto [child, end] = children.equal_range(tree[i].pid); child != end; ++child)
                if (seen.insert(child->second).second) tree.push_back(members[child->second]);
    }
    return tree;
}

Status describe_process(SavedProcess& process, HomePid first) {
    constexpr int kExitSignalField = 38, kExitCodeField = 52;
    HomePid pid(process.home_pid);
    auto directory = fmt::format("/proc/{}/", pid.value);
    auto status = read_proc_file(directory + "status");
    TaskStat stat(pid);
    auto id = [&](std::string_view field) { return innermost_id_in(status, field); };
    auto parents_ids = TaskStatus(HomePid(id("PPid"))).ids();
    process.pid = id("NSpid"), process.group = id("NSpgid"), process.session = id("NSsid");
    process.parent = parents_ids.size() == TaskStatus(pid).ids().size() ? parents_ids.back() : 0;
    process.started = stat[TaskStat::began];
    process.exit_signal = static_cast<int32_t>(stat[kExitSignalField]);
    process.wait_status = static_cast<int32_t>(stat[kExitCodeField]);
    if (process.pid == 1) return fail("it is pid 1, as in a container");
    // Newer kernels show a status of 0 for a zombie that was not dumpable, and refuse its links.
    if (std::error_code refusal; process.is_zombie) {
        const bool is_hidden = std::filesystem::read_symlink(directory + "ns/user", refusal).empty();
        if (!is_hidden || refusal != std::errc::permission_denied) return {};
        return fail("it has ended, and the kernel hides its exit status; try again when its parent has waited for it");
    }
    for (auto tid : tasks_of(pid)) OMX_TRY(check_surroundings(tid, pid, first));
    process.umask = static_cast<uint32_t>(field_number(status, "Umask", 8).value_or(0));
    for (size_t i = 0; i < process.limits.size(); i++)
        if (syscall(SYS_prlimit64, pid.value, i, nullptr, &process.limits.at(i)) < 0) return fail_errno("its limits");
    std::error_code error;
    auto cwd = std::filesystem::read_symlink(directory + "cwd", error).string();
    if (!is_same_place(directory + "cwd", cwd))
        return fail(fmt::format("its working directory {} has been removed or cannot be reached", printable(cwd)));
    auto program = std::filesystem::read_symlink(directory + "exe", error).string();
    if (constexpr std::string_view kGone = " (deleted)"; program.ends_with(kGone))
        program.resize(program.size() - kGone.size());
    process.directory = RawText(cwd), process.program = RawText(program);
    return {};
}

}  // namespace omx
