// Makes deputies run system calls, through their mailboxes or by ptrace. A stop or exit that it meets on the
// way runs a hook at once, so a thread may have ended when a call returns.
#pragma once
#include <functional>
#include <optional>
#include <vector>

#include "loader/tracing/call_injector.h"
#include "loader/tracing/tracee.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class DeputyInjector : public CallRunner {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;
    struct Hooks {
        std::function<void(HomeTid, int status)> on_status;
    };

    DeputyInjector(ProcessTable& table, Hooks hooks) : table_(table), hooks_(std::move(hooks)) {}

    void post(Thread&, const std::vector<SlotOp>&, bool async);
    void post_ours(Thread&, const std::vector<SlotOp>&, bool async = true);
    bool wait_inline(Thread&, int64_t patience_us);
    std::optional<int64_t> call_in_place(HomeTid, uint64_t instruction, uint64_t nr, std::array<uint64_t, 2>,
                                         int& status);
    bool reach_call_stop(HomeTid) override;
    void run_now(Process&, std::vector<SlotOp>);
    std::optional<int> stop_where_calls_restart(HomeTid) override;
    Result<bool> next_errand(Thread&, Errands&);
    Result<bool> place_blob(Thread&, uint64_t vdso, user_regs_struct);
    void wait_for_deputy(HomeTid, bool (*is_at_it)(const Thread&));
    // For a status that the caller has waited for itself.
    void pass_on(HomeTid tid, int status) const { hooks_.on_status(tid, status); }

private:
    ProcessTable& table_;
    Hooks hooks_;
};

void hand_over(Slot&, uint32_t state);
bool enter_blob(DeputyThread&, const char* label);
void unpark(DeputyThread&);
bool interrupt(DeputyThread&);
DeputyThread& ending_thread(DeputyProcess&);
Status errand_done(DeputyThread&);
Result<UniqueFd> borrow_descriptor(const DeputyThread&, int number);

}  // namespace omx
