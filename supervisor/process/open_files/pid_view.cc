#include "supervisor/process/open_files/pid_view.h"

#include <filesystem>

#include "loader/os/cpu_usage.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "supervisor/base/os/home_clocks.h"

namespace omx {
namespace {

Status has_usual_namespaces(HomePid pid) {
    std::error_code error;
    auto link = [&](pid_t of, const char* kind) {
        return std::filesystem::read_symlink(fmt::format("/proc/{}/ns/{}", of, kind), error);
    };
    static const auto our_time = job_clocks().time_namespace
                                     ? std::filesystem::path(fmt::format("time:[{}]", job_clocks().time_namespace))
                                     : link(getpid(), "time");
    auto its_pids = link(pid.value, "pid");
    if (error == std::errc::permission_denied) return fail("it is non-dumpable");
    if (link(pid.value, "pid_for_children") != its_pids) return fail("its children get a pid namespace of their own");
    if (link(pid.value, "time") != our_time || link(pid.value, "time_for_children") != our_time)
        return fail("it is in a time namespace of its own");
    return {};
}

}  // namespace

uint64_t namespace_of(HomeTid tid, std::string_view kind) {
    auto link = read_link_unless_locked(tid, fmt::format("ns/{}", kind));
    return std::strtoull(link.c_str() + (link.find('[') + 1), nullptr, 10);
}

const std::vector<pid_t>& PidView::own_ids() const {
    if (own_ids_.empty()) own_ids_ = TaskStatus(pid_).ids();
    if (own_ids_.empty()) own_ids_ = {pid_.value};
    return own_ids_;
}

PidView PidView::for_child(HomePid pid) const {
    PidView child(pid);
    child.own_ids_ = is_nested() ? TaskStatus(pid).ids() : std::vector{pid.value};
    child.namespace_ = namespace_;
    return child;
}

uint64_t PidView::id_of(HomeTid tid) const {
    if (!is_nested()) return static_cast<uint64_t>(tid.value);
    if (tid.value == pid_.value) return own_id();
    auto ids = TaskStatus(tid).ids();
    return static_cast<uint64_t>(depth() < ids.size() ? ids[depth()] : kNoSuchTask.value);
}

// A task of a deeper namespace descends from one of ours.
bool PidView::can_see(HomeTid tid) const {
    TaskStatus status(tid);
    while (status.ids().size() > own_ids().size())
        status = TaskStatus(tid = HomeTid(static_cast<pid_t>(status.number("PPid").value_or(0))));
    if (status.ids().size() != own_ids().size()) return false;
    return status.number("Tgid") == pid_.value || status.number("PPid") == pid_.value ||
           (inner_pid() && namespace_of(tid, "pid") == namespace_);
}

bool PidView::search(HomePid process, pid_t id) const {
    for (auto tid : tasks_of(process)) found_[static_cast<pid_t>(id_of(tid))] = tid;
    return found_.contains(id);
}

HomeTid PidView::find(pid_t id) const {
    constexpr size_t kMostRemembered = 4096;
    if (id <= 0 || !is_nested()) return HomeTid(id);
    if (id == own_ids().back()) return HomeTid(pid_.value);
    if (auto known = found_.find(id); known != found_.end()) {
        if (std::cmp_equal(id_of(known->second), id) && can_see(known->second)) return known->second;
        found_.erase(known);
    }
    if (found_.size() > kMostRemembered) found_.clear();
    if (search(pid_, id)) return found_[id];
    for (auto child : children_of(pid_))
        if (search(child, id)) return found_[id];
    for (auto other : all_processes())
        if (can_see(HomeTid(other.value))) search(other, id);
    return found_.contains(id) ? found_[id] : kNoSuchTask;
}

Status PidView::may_leave() const {
    // Its /proc may be that of either namespace, and nothing tells which.
    if (depth() > 1) return fail("its pid namespace lies within that of another container");
    // On a node the others would end whenever it leaves.
    if (is_init() && !children_of(pid_).empty()) return fail("it is the init of a pid namespace, and has children");
    auto usual = find_unless_locked(HomeTid(pid_.value), [pid = pid_] { return has_usual_namespaces(pid); });
    return usual ? *usual : fail("it waits for a file server");
}

Status PidView::may_go_to(Features of_node) const {
    if (!is_nested()) return {};
    if (!of_node.has(Feature::containers))
        return fail("it is in a pid namespace of its own, and the node runs --without=containers");
    return inner_pid() ? Status() : fail("its pid namespace cannot be seen");
}

InnerPid PidView::inner_pid() const {
    if (is_nested() && !namespace_) namespace_ = namespace_of(HomeTid(pid_.value), "pid");
    return namespace_ ? InnerPid{namespace_, own_ids().back()} : InnerPid();
}

Status PidView::add_to(Image& image) const {
    if (!is_nested()) return {};
    image.inner = inner_pid();
    if (!image.inner) return fail("its pid namespace cannot be seen");
    image.inner_tids.clear();
    for (const auto& thread : image.threads) image.inner_tids.push_back(static_cast<pid_t>(id_of(thread.tid)));
    return {};
}

}  // namespace omx
