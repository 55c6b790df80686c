// Owns the descriptors that home has delegated to this node (docs/internals/delegations.md). It asks for them, routes
// calls on them, and returns one before home sees a call that depends on it. It calls higher layers only through its
// hooks.
#pragma once
#include "remote/base/components.h"
#include "remote/files/delegation/descriptor_history.h"
#include "remote/files/delegation/direct_access.h"
#include "remote/files/delegation/file_reader.h"
#include "remote/files/delegation/local_pipes.h"
#include "remote/files/delegation/write_behind.h"

namespace omx {

struct DelegationsDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    OneWayCalls& one_way_;
    PieceReader& pieces_;
};

class Delegations : DelegationsDeps, GuestNames {
public:
    struct Hooks {
        std::function<void(Thread&, const GuestCall&)> forward;
        std::function<void(Process&)> tell_stores;  // Those to shared mappings, which must precede a write.
        std::function<void(Thread&, const GuestCall&)> restart;
        std::function<void(Thread&, const GuestCall&)> before_answer;
        std::function<void(HomePid)> end_loans;  // Has the calls of its island replayed.
    };
    Delegations(const DelegationsDeps&, Hooks);

    // False if the call has to take the usual way. The delegations that it concerns have then been returned.
    bool serves(Thread&, const GuestCall&);
    void before_call(Process&, uint32_t nr, const CallArgs&);
    // The thread's call is about to be sent.
    void ask(Thread&);
    // True if that call was ours, and the guest's own has been seen to.
    bool on_reply(Thread&, const GuestCall&, const ReplyHead&);
    // Returns all that the process has, and forwards its calls that wait here.
    void release(Process&);
    void join(GuestRegistry&);
    std::vector<ParkedCall> take_interruptible_calls(HomePid pid) { return pipes_.take_parked(pid); }
    // The file itself, if this node exports it.
    SharedFd file_to_map(const Process&, int fd, const FileKey&);
    [[nodiscard]] const FileKey* mapped_file(FileId id) const { return direct_.mapped_file(id); }
    // Sees every frame from home. False if a `delegation` frame is malformed.
    bool on_frame(const Frame&);
    // The file's pieces may come from the piece cache.
    void name_content(delegation::Id, const pieces::ContentId&);

    // What the guest's island may do with the descriptor until end_loans(). A file gets at most that credit.
    Loan lend(Process&, int fd, uint64_t credit);
    // The next bytes of a descriptor that has just been lent for reading, as far as they are here.
    std::vector<View> peek(HomePid, int fd, uint32_t bytes);
    void end_loans(HomePid pid) { writer_.end_loans(pid), pipes_.end_loans(pid); }
    // Repeats a call that the island has answered. False if it could not have made it.
    bool replay(Thread&, const omx_record&, View written);
    // Sends replayed writes, and answers the calls that have waited for them.
    void after_replay() { outbox_.send_soon(), pipes_.wake(); }

private:
    using Clock = std::chrono::steady_clock;
    struct Table {
        std::map<int, DescriptorHistory> descriptors;
        Clock::time_point changed;   // An answer to an older question may be about another file.
        bool watches_files = false;  // By inotify, which would show that its reads and writes are merged.
        unsigned restarts = 0;       // Of long reads, since the last one has ended.
    };
    // An lseek that is forwarded in place of a guest's call. It renews the lease for direct writes, and may bring a
    // grant or reserve bytes at a shared offset.
    struct Detour {
        GuestCall call;
        std::shared_ptr<const DirectFile> file;
        uint32_t reserved = 0;
        int64_t offset = -1;  // Of those bytes, once home has answered.
        WriteLease::Time sent{};
    };
    bool serve_exported(Thread&, const GuestCall&);
    bool prepare_long_read(Thread&, const GuestCall&);
    void begin_detour(Thread&, Detour);
    void end_detour(Thread&, Detour, const ReplyHead&);
    void end_direct_access(HomePid, int fd);
    void give_back_duplicate(Process&, int fd);
    void give_back_all(Process&);
    [[nodiscard]] bool may_delegate_to(const Process&) const;
    Delegation* find(delegation::Id);
    Delegation* find(HomePid, int fd);
    bool try_to_serve(Thread&, const GuestCall&);
    CallOutcome attempt(Delegation&, Thread&, ParkedCall&);
    void keep_order(Process&);
    void answer(Thread&, const GuestCall&, int64_t result);
    void note_served(Process&, const GuestCall&, int64_t result);
    void forward(const ParkedCall&);
    void retry(delegation::Id);
    void retry_all();
    void give_back(delegation::Id);
    void trim_buffers();
    bool accept(const delegation::Grant&);
    void take(const delegation::Grant&);
    void take(const delegation::Data&);
    void take(const delegation::Written&) {}
    void take(const delegation::Credit&);
    void take(const delegation::Recall&);
    void take(const delegation::Renewal&) { freshness_.on_renewal(), retry_all(); }
    void take(const delegation::Confined&);
    void take(const delegation::PipeOffer&);
    void take(const delegation::PipeData& data) { pipes_.on_data(data); }
    void take(const delegation::RecallPipe& recall) { pipes_.give_back(recall.id); }

    Hooks hooks_;

    DelegationOutbox outbox_;
    Freshness freshness_{outbox_};
    FileReader reader_{outbox_, freshness_, pieces_, [this](const delegation::Data& data) { take(data); }};
    WriteBehind writer_{outbox_, freshness_};
    LocalPipes pipes_;
    DirectAccess direct_;
    std::unordered_map<uint64_t, Detour> detours_;  // By the id of the lseek.
    std::unordered_map<HomePid, Table> tables_;
    std::map<delegation::Id, Delegation> delegations_;
};

}  // namespace omx
