// /proc/PID/status of a task of this machine, as it was when it was read. Nothing of it is remembered anywhere: who asks
// is rare, and the kernel knows.
#pragma once
#include "loader/os/proc_fields.h"
#include "protocol/base/types.h"
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace omx {

class TaskStatus {
public:
    // Of one that has ended and been reaped all fields are missing.
    explicit TaskStatus(HomeTid);
    explicit TaskStatus(HomePid pid) : TaskStatus(HomeTid(pid.value)) {}

    bool exists() const { return !text_.empty(); }
    std::string_view name() const;                                  // comm
    char state() const;                                             // R, S, D, T, t, Z …; 0: it doesn't exist
    bool has_ended() const;                                         // gone, or a zombie
    // By the field's name, without the colon. Of several numbers the first.
    std::string_view field(std::string_view name) const { return field_in(text_, name); }
    std::optional<uint64_t> number(std::string_view name) const { return field_number(text_, name); }
    uint64_t mask(std::string_view name) const { return field_number(text_, name, 16).value_or(0); }
    // 0 for a field that is missing.
    HomePid pid(std::string_view name) const { return HomePid(static_cast<pid_t>(number(name).value_or(0))); }
    // Its id in our pid namespace, and then in each one down to its own.
    std::vector<pid_t> ids() const;
    // Signals that wait for it, its process's included.
    uint64_t pending() const { return mask("SigPnd") | mask("ShdPnd"); }
    // A filter for its system calls beyond those that we have, too: a container's, or a service's, is everybody's in it.
    bool has_filter_of_its_own() const;

private:
    std::string text_;
};

// 0 if there is none to be seen.
inline HomePid parent_of(HomePid pid) { return TaskStatus(pid).pid("PPid"); }
// The parent comes first.
std::vector<HomePid> ancestors_of(HomePid);
// All that there are on this machine.
std::vector<HomePid> all_processes();
// The threads that a process has at this moment; none if it has ended.
std::vector<HomeTid> tasks_of(HomePid);
// The kernel has made threads of its own in it, for an io_uring that is at work: nobody can trace those, and they never rest.
bool has_kernels_threads(HomePid);

}  // namespace omx
