// Makes deputies run system calls, through their mailboxes or by ptrace. It owns the budget for busy-waiting on a
// deputy. A stop or exit that it meets on the way runs a hook at once, so a DeputyThread may be gone when a call
// returns.
#pragma once
#include <functional>
#include <optional>
#include <vector>

#include "loader/tracing/tracee.h"
#include "protocol/event/spin.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class KnownDescriptors;
class MigrationRegistry;
class ProcessTable;

class DeputyInjector {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;
    struct Hooks {
        std::function<void(HomeTid, int status)> on_status;
    };

    DeputyInjector(KnownDescriptors& descriptors, ProcessTable& table, Hooks hooks)
        : descriptors_(descriptors), table_(table), hooks_(std::move(hooks)) {}

    void join(MigrationRegistry&);
    void post(Thread&, const std::vector<SlotOp>&, bool async);
    void post_ours(Thread&, const std::vector<SlotOp>&, bool async = true);
    bool wait_inline(Thread&, int64_t patience_us);
    std::optional<int64_t> call_in_place(HomeTid, uint64_t instruction, uint64_t nr, std::array<uint64_t, 2>,
                                         int& status);
    bool reach_call_stop(HomeTid);
    bool make_call(HomeTid, const user_regs_struct&);
    void run_now(Process&, std::vector<SlotOp>);
    std::optional<int> stop_where_calls_restart(HomeTid);
    Result<bool> next_errand(Thread&, Errands&);
    Result<bool> place_blob(Thread&, uint64_t vdso, user_regs_struct);
    void wait_for_deputy(HomeTid, bool (*is_at_it)(const Thread&));
    // For a status that the caller has waited for itself.
    void pass_on(HomeTid tid, int status) const { hooks_.on_status(tid, status); }

private:
    KnownDescriptors& descriptors_;
    ProcessTable& table_;
    Hooks hooks_;

    Spinner deputy_spinner_{std::chrono::microseconds(30)};
};

void hand_over(Slot&, uint32_t state);
bool leave_to_report(DeputyThread&);
void unpark(DeputyThread&);
bool interrupt(DeputyThread&);
DeputyThread& ending_thread(DeputyProcess&);
Status errand_done(DeputyThread&);
Result<UniqueFd> borrow_descriptor(const DeputyThread&, int number);

}  // namespace omx
