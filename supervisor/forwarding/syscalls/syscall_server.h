// Has deputies run the calls that guests forward, and replies. It owns the buffers of replies. It may call the services
// and SignalRouter, and leaves all else to the ProcessDriver.
#pragma once
#include <functional>
#include <span>
#include <vector>

#include "supervisor/process/records/deputies.h"
#include "supervisor/process/state/call_verdict.h"

namespace omx {

using FindOurs = std::function<const std::byte*(uint64_t address)>;  // Finds a call's argument in our memory.
enum class Sink { other, file, stream };

// A call on its way through the stages.
struct IncomingCall {
    DeputyThread& thread;
    CallHead head;
    CallOrigin from;
    View body;
    bool reads_file = false;  // Its descriptor is that of a regular file.
};

struct SyscallServerDeps {
    const JobSetup& setup_;
    Link& link_;
    JobStats& stats_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    SchedulingSync& scheduling_;
    MetadataServer& metadata_;
    HomeProcfs& procfs_;
    DeputyMappings& mappings_;
    SignalRouter& signals_;
    DelegationServer& delegations_;
    LateWrites& late_writes_;
    CallGuard& guard_;
    OneWayFailures& failures_;
};

class SyscallServer : SyscallServerDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void()> hear_group;
        std::function<bool(HomePid)> keeps_pages_under_limit;
        // Returns what the deputy has to unmap first.
        std::function<std::vector<SlotOp>(DeputyProcess&)> before_address_limit;
    };

    SyscallServer(const SyscallServerDeps& deps, Hooks hooks) : SyscallServerDeps(deps), hooks_(std::move(hooks)) {}

    void on_call(const CallOrigin&, View body);
    // Ends a thread that has no guest, if it is still there.
    void end_thread(HomeTid);
    void run_waiting(Thread&);
    void collect(Thread&);
    void start_clone(Thread&, const CallHead&, const CallOrigin&);
    void reply(Thread&, ReplyHead, View attachment = {}, std::string_view where = "deputy");
    void answer_without_deputy(const CallHead&, const CallOrigin&, const ReplyHead&, View attachment = {});
    void send_kept_reply(Thread&, const std::vector<PendingSignal>& met);
    void interrupt_waiting(Thread&);
    void on_handed_back(const SignalFrame&);
    void see_to_told();
    void see_to_told(Thread&);
    bool has_told_calls() const { return told_by_ != HomeTid(); }

private:
    using Stage = CallVerdict (SyscallServer::*)(IncomingCall&);
    // True if every stage has passed the call on.
    bool pass_through(std::span<const Stage>, IncomingCall&);
    void carry_out(const IncomingCall&, const CallVerdict&);
    void start_call(IncomingCall&);
    void start_queued_call(Thread&);

    // The stages, in their order.
    CallVerdict drop_if_outdated(IncomingCall&);
    CallVerdict take_one_way_call(IncomingCall&);
    CallVerdict match_earlier_call(IncomingCall&);
    CallVerdict yield_to_signals(IncomingCall&);
    CallVerdict wait_for_deputy(IncomingCall&);
    CallVerdict check_place(IncomingCall&);
    CallVerdict report_known_error(IncomingCall&);
    CallVerdict end_at_size_limit(IncomingCall&);
    CallVerdict free_kept_memory(IncomingCall&);
    CallVerdict guard_checkpoint(IncomingCall&);
    CallVerdict run_special_call(IncomingCall&);
    CallVerdict serve_proc_file(IncomingCall&);
    CallVerdict run_in_deputy(IncomingCall&);

    bool queue(const IncomingCall&);
    void count_call(const IncomingCall&);
    [[nodiscard]] bool meets_address_limit(const IncomingCall&) const;
    void note_changes_of_identity(const IncomingCall&);
    void start_thread_exit(Thread&, const CallHead&, const CallOrigin&);
    void see_it_end(HomeTid);
    void run_errand(Thread&, const std::vector<SlotOp>&);
    void reply_with_names(Thread&, ReplyHead);
    Writer begin_reply();
    void send_reply(const CallOrigin&, View tail = {}, Link::Priority = Link::Priority::urgent);
    void answer_not_begun(const Thread&, const CallHead&, const CallOrigin&, View body, bool is_overtaken = true);
    void on_told(Thread&, const CallHead&, View body);
    bool note_action(Thread&, const CallHead&, View body);
    bool may_go_on_telling(const DeputyProcess&);

    Hooks hooks_;

    HomeTid told_by_;  // This thread's one-way calls wait to run with its next call.
    Bytes scratch_;
};

ReplyHead head_of(DeputyThread&, const ActiveCall&);
bool misses_signals(const CallHead&);
uint16_t restart_of_not_begun(const DeputyThread&, const HomeCall&, const FindOurs&);
uint16_t restart_of_not_begun(DeputyThread&, const HomeCall&);
Sink sink_of_long_write(const DeputyThread&, uint32_t nr, const CallArgs&, size_t bytes);
void queue_mask(DeputyThread&, uint64_t mask);
// The one whose one-way calls may be waiting for a file server, if any.
DeputyThread* thread_at_slow_calls(const DeputyProcess&);
bool is_behind_slow_calls(const DeputyThread&, uint32_t nr);
std::vector<SlotOp> take_told(DeputyThread&, bool ends_at_first_number = false);

}  // namespace omx
