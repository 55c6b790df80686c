// The node's half of remote memory (docs/internals/remote-memory.md). A guest has an empty file in its place, so each
// access raises SIGBUS, and a filter stops its futex calls. The thread stays stopped until home has done its part.
#pragma once
#include "remote/files/contents/contents.h"
#include "remote/files/mappings/memory_instruction.h"
#include "remote/files/mappings/sync_budget.h"
#include "remote/process/records/guest_injector.h"

namespace omx {

class GuestRegistry;

class RemoteAccesses {
public:
    struct Hooks {
        std::function<void(GuestThread&, const CallArgs&)> forward;
        std::function<void(GuestProcess&, const std::string& reason)> bring_home;
        std::function<void(GuestThread&, const user_regs_struct&)> resume_after_fault;
    };

    RemoteAccesses(GuestInjector& injector, Hooks hooks) : injector_(injector), hooks_(std::move(hooks)) {}

    void join(GuestRegistry&);
    // Both return false if the stop is not about remote memory.
    bool on_bus_error(GuestThread&, const user_regs_struct&);
    bool on_held_call(GuestThread&);
    void on_reply(GuestThread&, const GuestCall&, const Reply&);

private:
    bool forward(GuestThread&, remote_memory::Access);
    bool forward_futex(GuestThread&, uint64_t offset);
    void give_up(GuestThread&, std::string_view why);

    GuestInjector& injector_;
    Hooks hooks_;
    std::map<HomePid, SyncBudget> budgets_;
};

Result<SharedFd> remote_memory_placeholder();
// An interrupt can stop a thread between its fault and the delivery of that signal, which must not migrate.
bool has_pending_remote_fault(GuestThread&);
// Asks home to answer the thread's wait on remote memory now, if it is in one.
void end_remote_wait(const GuestThread&, Link&);

}  // namespace omx
