// A pid namespace below the worker's, for the guests of one container (docs/internals/containers.md). It owns the
// descriptors of that namespace and its idle init. Nothing else may be creating tasks in the worker's namespace during
// these calls.
#pragma once
#include <sched.h>

#include <memory>
#include <span>

#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// Makes `number` the next id that the kernel gives out in our pid namespace, unless it is taken. `ns_last_pid` is the
// open /proc/sys/kernel/ns_last_pid.
Status choose_next_id(int ns_last_pid, pid_t number);

// The code of a new process. It may run in its parent's memory, so it must not use the C library.
struct ProcessStart {
    int (*function)(void*) = nullptr;
    void* argument = nullptr;
    std::span<std::byte> stack;
    bool may_share_memory = true;
};
// Returns the pid, or -1 with errno set.
pid_t start_process(const ProcessStart&, int clone_flags);

class PidNamespace {
public:
    // The worker may create one only together with a user namespace. That maps no user, so it grants a guest nothing.
    static constexpr int kCloneFlags = CLONE_NEWUSER | CLONE_NEWPID;

    // For a child that has been started with kCloneFlags. The namespace ends with that child.
    static Result<std::shared_ptr<PidNamespace>> of_init(pid_t init, int ns_last_pid);
    // The init executes `program`, which must wait forever, and gets an id that home is unlikely to give out soon after
    // `guest`. It is killed with this object, and so is whatever is left in the namespace.
    static Result<std::shared_ptr<PidNamespace>> with_idle_init(const char* program, HomePid guest, int ns_last_pid);
    ~PidNamespace();
    PidNamespace(const PidNamespace&) = delete;
    PidNamespace& operator=(const PidNamespace&) = delete;

    // The next task that is created in it gets these ids. It fails if one of them is taken.
    [[nodiscard]] Status choose_next_ids(pid_t outer, pid_t inner) const;
    // Starts a child of the caller in it.
    [[nodiscard]] Status start_member(const ProcessStart&, pid_t outer, pid_t inner) const;

private:
    PidNamespace() = default;

    UniqueFd users_, pids_, idle_init_;
    int ns_last_pid_ = -1;
};

// Bases and snapshots have outer ids up to this one.
constexpr pid_t kLastHelperId = 41;
// Low ids are the busiest in a container, so those processes have high ones there. This converts either way.
constexpr pid_t other_id_of_helper(pid_t id) { return 32767 - id; }

// The ids of a task that is about to be created.
struct NewIds {
    pid_t outer = 0;
    const PidNamespace* pid_namespace = nullptr;  // Null for the worker's own.
    pid_t inner = 0;

    static NewIds of_helper(pid_t id, const PidNamespace* in) { return {id, in, other_id_of_helper(id)}; }
    [[nodiscard]] Status choose(int ns_last_pid) const {
        return pid_namespace ? pid_namespace->choose_next_ids(outer, inner) : choose_next_id(ns_last_pid, outer);
    }
};

}  // namespace omx
