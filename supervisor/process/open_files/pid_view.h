// The ids that one process sees. They differ from the supervisor's if it is in a pid namespace of its own
// (docs/internals/containers.md). It asks /proc when it is first used, and owns what it has learnt.
#pragma once
#include <unordered_map>

#include "loader/image/cpu_timers.h"
#include "protocol/wire/version.h"

namespace omx {

class PidView {
public:
    explicit PidView(HomePid pid) : pid_(pid) {}
    // For a child in the same namespace.
    [[nodiscard]] PidView for_child(HomePid) const;

    [[nodiscard]] bool is_nested() const { return depth() > 0; }
    [[nodiscard]] bool is_init() const { return is_nested() && own_ids().back() == 1; }
    // What it calls itself, and a task that it can see. They have the type of a system call's argument.
    [[nodiscard]] uint64_t own_id() const { return static_cast<uint64_t>(own_ids().back()); }
    [[nodiscard]] uint64_t id_of(HomeTid) const;
    // The task that it means by an id, or kNoSuchTask. An id that is not positive stays as it is.
    [[nodiscard]] HomeTid find(pid_t id) const;
    [[nodiscard]] TaskFinder finder() const { return std::bind_front(&PidView::find, this); }

    // The error is the reason why its pid or time namespaces keep it at home.
    [[nodiscard]] Status may_leave() const;
    [[nodiscard]] Status may_go_to(Features of_node) const;
    // What a node needs to give it the same ids.
    [[nodiscard]] InnerPid inner_pid() const;
    Status add_to(Image&) const;

private:
    [[nodiscard]] const std::vector<pid_t>& own_ids() const;
    [[nodiscard]] size_t depth() const { return own_ids().size() - 1; }
    [[nodiscard]] bool can_see(HomeTid) const;
    bool search(HomePid process, pid_t id) const;

    HomePid pid_;
    mutable std::vector<pid_t> own_ids_;
    mutable uint64_t namespace_ = 0;
    mutable std::unordered_map<pid_t, HomeTid> found_;  // These may have ended, so they are checked at each use.
};

// The inode of a task's namespace of that kind, or 0 if it cannot be seen.
uint64_t namespace_of(HomeTid, std::string_view kind);

}  // namespace omx
