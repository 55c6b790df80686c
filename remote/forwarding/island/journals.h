// Lends cached and delegated files to guests' islands, and replays what those have done
// (docs/internals/island.md#the-journal). Nothing that has been lent may change before its loan has ended. It may call
// the services and the core components.
#pragma once
#include "protocol/event/alarm.h"
#include "remote/forwarding/island/journal.h"
#include "remote/process/records/guest.h"

namespace omx {

struct JournalsDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Guests& guests_;
    OneWayCalls& one_way_;
    Delegations& delegations_;
    MetadataCache& metadata_;
    DescriptorCalls& descriptors_;
    FileCalls& files_;
    FastPath& fast_path_;
};

class Journals : JournalsDeps, GuestNames {
public:
    explicit Journals(const JournalsDeps& deps) : JournalsDeps(deps), tick_(loop_, [this] { on_tick(); }) {}

    void join(GuestRegistry&);
    // The worker is about to handle the thread's call, or the reply to it.
    void before_call(Thread&, uint32_t nr, const CallArgs&);
    void before_frame() { current_ = HomeTid(); }
    void before_names(bool have_directories_moved);
    // The thread has stopped or ended.
    void before_stop(Thread&);
    // The island answers only lookups from now on.
    void end_loans(HomePid pid) { revoke(pid, OMX_STATE_RECORDS); }
    // The worker is about to answer the thread's call from its cache or a delegation.
    void before_answer(Thread&, const GuestCall&);
    // It is about to give home's answer.
    void reopen(Thread&, const GuestCall& answered = {});

private:
    // Kept through an exec, because the old program's threads may still write to the journal.
    struct Borrower {
        std::unique_ptr<Journal> journal;
        bool is_connected = false;    // The running program has the worker's file.
        bool has_lost_file = false;   // A file to be mapped has taken its descriptor.
        std::vector<int> recent_fds;  // The latest is the first.
        uint64_t written_bytes = 0;   // In the last generation.
        bool was_used = false, knows_its_thread = false;
        HomeTid opener;
    };
    static void note_use(Borrower&, int fd);
    bool connect(Thread&, const GuestCall&);
    void open(Thread&, Borrower&, const GuestCall& answered);
    static void lend_names(Process&, omx_loans&);
    bool lend_numbers(Thread&, omx_loans&);
    void lend_pinned(Process&, Borrower&, omx_loan&, bool may_close);
    void lend_delegated(Process&, Borrower&, omx_loan&, const GuestCall& answered);
    void close(HomePid pid) { revoke(pid, OMX_STATE_RECORDS | OMX_STATE_LOOKS_UP); }
    void revoke(HomePid, uint32_t flags);
    void end_all_loans();
    void retire();
    bool replay(Process&, Borrower&, const omx_record&, View written);
    void on_tick();

    JournalFile file_;
    std::unordered_map<HomePid, Borrower> borrowers_;
    std::set<HomePid> recording_;
    HomeTid current_;  // The thread whose call is being handled.
    bool has_ended_loans_ = false, is_retired_ = false;
    Alarm tick_;
};

}  // namespace omx
