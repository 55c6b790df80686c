// Delegates descriptors to the node, carries out what the node has done with them, and recalls them
// (docs/internals/delegations.md). It owns a copy of each. It calls higher layers only through its hooks.
#pragma once
#include "supervisor/files/delegation/delegated_file.h"
#include "supervisor/files/delegation/delegated_pipes.h"
#include "supervisor/process/open_files/direct.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class DirectlyUsedFile;

struct DelegationServerDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    JobStats& stats_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    StreamOutput& output_;
    ProcessTable& table_;
    NodeSession& session_;
    LateWrites& late_;
};

class DelegationServer : DelegationServerDeps, DeputyNames {
public:
    static constexpr size_t kMaxDelegations = 512, kMaxGuarded = 64;

    struct Hooks {
        // Waits for the calls that precede a message.
        std::function<void()> finish_one_way_calls;
        // As in CallGuard.
        std::function<void(HomePid, const CallHead&, const std::function<int64_t()>&)> around_call;
        std::function<bool(HomePid, int number)> allows_writes;
        std::function<bool()> has_deferred_calls;
        // Whether another supervisor of the job traces it.
        std::function<bool(HomePid)> is_in_job;
    };
    DelegationServer(const DelegationServerDeps&, Hooks);

    void on_frame(View body);
    [[nodiscard]] bool is_wanted_by(HomeTid tid) const { return wants_.contains(tid); }
    // Adds what the deputy must ask `omxsup mount` around this call, which has not been posted yet.
    void prepare_for_exports(Thread&, ActiveCall&);
    // Sends the grant that the node has asked for with this call.
    void before_reply(Thread&, const ActiveCall&, const ReplyHead&);
    // A copy of the descriptor, if a write to it may return before it is made, and the node has no content of its file.
    UniqueFd borrow_for_late_writes(HomePid, int number);
    // Our copy of a guarded descriptor that has not been recalled, or -1.
    int guarded_file(delegation::Id);
    // Closes the copies for a process that ends without its node. What its guest still sends is dropped.
    void revoke(HomePid);
    // The node is gone. This waits until its guests can no longer write to its exports, which takes a second at most.
    void clear();

private:
    struct Entry {
        HomePid pid;
        int number = -1;
        FileId id{};
        std::unique_ptr<DelegatedFile> file;
        std::shared_ptr<OutputStream> stream;
        std::shared_ptr<DirectlyUsedFile> exported;  // A file of the mount, which the node may have itself.
        uint64_t written = 0;
        bool is_recalled = false, has_failed = false, is_exported = false;
    };
    [[nodiscard]] bool may_delegate_to(const DeputyProcess&) const;
    [[nodiscard]] bool has_settled_descriptors(HomePid) const;
    UniqueFd borrow(FileHolder);
    UniqueFd borrow_unless_inherited(FileHolder);
    void send(const delegation::FromHome&);
    Bytes due_recalls();
    void recall(delegation::Id);
    void grant(const delegation::Want&, FileHolder, const HomeCall&, int64_t result);
    bool grant_file(delegation::Grant&, Entry&, const delegation::Want&, const HomeCall&, int64_t result);
    void name_content(delegation::Id, const DelegatedFile&);
    void grant_exported(const delegation::Want&, FileHolder, uint64_t handle);
    void recall_files_without_room();
    void confirm_writes();
    void confine_unshared_files();
    void outlast_direct_writes() const;
    Entry* find(delegation::Id);
    bool change_file(const auto& message, uint64_t window_bytes);
    bool apply(const delegation::Want&);
    bool apply(const delegation::Write&);
    bool apply(const delegation::StreamWrite&);
    bool apply(const delegation::Seek&);
    bool apply(const delegation::SetAttributes&) { return false; }
    bool apply(const delegation::Fetch&);
    bool apply(const delegation::WaitNotice&);
    bool apply(const delegation::Renewal& renewal) { return send(renewal), true; }
    bool apply(const delegation::Return&);
    bool apply(const delegation::DirectBytes&);
    bool apply(const delegation::WantHolders&);
    bool apply(const auto& about_pipe) { return pipes_.apply(about_pipe); }

    Hooks hooks_;

    HolderScan scan_;
    std::map<HomePid, delegation::WantHolders> wanted_searches_;
    DelegatedPipes pipes_;
    std::unordered_map<HomeTid, delegation::Want> wants_;
    // The arena of a call that is wanted, and where its deputy puts the handle of an exported file.
    std::unordered_map<HomeTid, std::pair<const void*, const std::byte*>> handles_;
    std::map<delegation::Id, Entry> entries_;
    std::set<delegation::Id> written_to_;  // By the current frame.
    delegation::Id last_id_ = 0;
    bool has_granted_direct_writes_ = false;
    std::chrono::steady_clock::time_point lease_renewed_;
    Bytes data_, body_;
    bool may_write_ = !has_size_limit(HomePid());
};

}  // namespace omx
