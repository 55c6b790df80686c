// A parked stub that holds the common pages of a family. The stubs of its members are forks of it, so the kernel shares
// those pages. It owns that process, which is no guest and is always in a ptrace stop.
#pragma once
#include <memory>

#include "protocol/event/loop.h"
#include "remote/process/start/pid_namespace.h"
#include "remote/process/traps/listener.h"

namespace omx {

class BaseStub {
public:
    // A base needs a pid among the guests. These are the least likely to be a job's at home.
    static constexpr pid_t kFirstId = 2, kLastId = 9;

    // Forks the stub that waits in this notification, which then asks for its plan again. Null if that fails. As in
    // `fork_member`, nothing else may be creating tasks in the namespace.
    static std::unique_ptr<BaseStub> fork_from(HomePid stub, uint64_t notification, std::shared_ptr<Listener>,
                                               const NewIds&, int ns_last_pid, Loop&);
    ~BaseStub();
    BaseStub(const BaseStub&) = delete;
    BaseStub& operator=(const BaseStub&) = delete;

    // The new stub runs, and asks for its plan through `listener`.
    bool fork_member(const NewIds&, int ns_last_pid);
    // The kernel kills a base first when memory runs out.
    [[nodiscard]] bool is_alive() const;
    [[nodiscard]] HomePid id() const { return id_; }
    [[nodiscard]] const std::shared_ptr<Listener>& listener() const { return listener_; }

private:
    BaseStub(HomePid id, std::shared_ptr<Listener> listener, Loop& loop)
        : id_(id), listener_(std::move(listener)), loop_(loop) {}

    HomePid id_;
    std::shared_ptr<Listener> listener_;
    Loop& loop_;
};

// Kills and reaps a stub, so that its pid is free, and stops watching the listener if that was its last user.
void end_stub(HomePid, std::shared_ptr<Listener>&, Loop&);

}  // namespace omx
