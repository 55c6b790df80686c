// Knows of each guest whether it is protected: whether it could be rolled back to a checkpoint without anybody noticing
// (docs/internals/checkpoints.md). It owns a Protection for each guest whose recovery is not off. It calls higher
// layers only through its hooks.
#pragma once
#include <deque>

#include "protocol/metadata/messages.h"
#include "protocol/recovery/messages.h"
#include "supervisor/checkpoints/guard/checkpoint.h"
#include "supervisor/checkpoints/guard/checkpoint_budgets.h"
#include "supervisor/checkpoints/guard/checkpoint_schedule.h"
#include "supervisor/checkpoints/guard/machine_ledger.h"
#include "supervisor/checkpoints/pages/page_store.h"
#include "supervisor/checkpoints/pages/secrecy.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

constexpr std::string_view kNoCheckpointYet = "it has no checkpoint yet";
constexpr std::string_view kMemoryWasAccessed = "another process has accessed its memory";
constexpr std::string_view kTooManyInputs = "it has read too many files since its checkpoint";

struct Protection {
    Protection(RecoverMode its_mode, double now) : mode(its_mode), schedule(now) {}

    RecoverMode mode;
    std::optional<Epoch> epoch;  // Empty from an effect that exposes the guest until its next checkpoint.
    std::string exposed_by, exposing_call;
    std::string obstacle;  // Why the last checkpoint has failed.
    std::optional<PageStore> pages;
    checkpoint::Number base = 0;  // Not 0: the node has the digests of `pages` under this number.
    CheckpointSchedule schedule;
    FileSharers sharers;
    SecrecyWatch secrecy;
    // One-way calls that wait for the next checkpoint, under "always".
    std::deque<Bytes> deferred;
    unsigned misses = 0;        // Checkpoints that were taken for a call, and in which that call did not run.
    bool was_accessed = false;  // Another process has used its memory since the last checkpoint began.
    bool is_exposed_by_files = false;
    bool has_advance = false;  // It gets checkpoints even if it is a short task.

    [[nodiscard]] bool is_protected() const {
        return epoch && epoch->restorable() && epoch->undo.inputs().check_unseen_changes();
    }
    [[nodiscard]] bool would_repeat_help() const { return is_exposed_by_files && mode == RecoverMode::automatic; }
    [[nodiscard]] bool defers_exit_of(HomeTid) const;
    void begin_epoch(Checkpoint checkpoint) {
        epoch.emplace(std::move(checkpoint));
        exposed_by = exposing_call = obstacle = {};
        secrecy.reset();
    }
};

struct ProtectionsDeps {
    const JobSetup& setup_;
    Loop& loop_;
    ProcessTable& table_;
    FamilyStores& families_;
    JobPolicy& policy_;
    LateWrites& late_writes_;
};

class Protections : ProtectionsDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void()> on_schedule_change;
        std::function<void(View call)> run_one_way_call;
        // Whether its task is expected to end within two seconds.
        std::function<bool(HomePid)> is_short_task;
    };
    Protections(const ProtectionsDeps& deps, Hooks hooks)
        : ProtectionsDeps(deps), hooks_(std::move(hooks)), private_files_(loop_, [this] { expose_intruded(); }) {}

    void join(MigrationRegistry&);
    // For a stay that begins now.
    RecoverMode mode_of(Process&);
    // The guest is exposed until it is given an epoch.
    Protection& begin_stay(Process&, RecoverMode);
    Protection* find(HomePid);
    // Such a guest gets no checkpoint but the image with which it has begun.
    [[nodiscard]] bool ends_soon(HomePid) const;
    // For an effect that tasks make before they have earned a checkpoint.
    void grant_advance(HomePid);
    [[nodiscard]] const auto& all() const { return guests_; }
    UndoLog::Context context_of(const Process&, Protection&);

    void expose(Process&, const std::string& why, std::string_view call = {}, bool is_by_files = false);
    void expose_intruded();
    // `file` is our descriptor for a file that the guest has opened without a call at home.
    void note_input(Process&, int file);
    void note_listing(Process&, int directory);
    void note_lookup(Process&, const cache::NoteLookup&);
    [[nodiscard]] bool is_private_file(FileId id) const { return private_files_.is_watched(id); }
    // Exposes the guests whose inputs have changed. It looks at up to `most` files of each.
    void check_inputs(size_t most);
    // A guest is exposed soon if its undo log delays a close. False if that cannot be arranged.
    bool limit_delay_of_closes();
    // No more pages of its newest checkpoint will come. If some are missing, the previous one takes its place.
    void fall_back(Process&);
    // Deletes its pages, which exposes it. Nothing may be writing or reading them.
    void discard(Process&, const std::string& obstacle);
    // Makes all that was held back, because there will be no rollback to the present checkpoint. The process may be
    // gone afterwards.
    void end_epoch(Process&);
    // Its guest has ended for good. Writes that have returned to it are made.
    void on_guest_end(Process&);
    // Its memory is at home. As with end_epoch, the process may be gone afterwards.
    void on_return(Process&);
    void retain(Process&, HomeTid, const siginfo_t&);

    // Whether no process would be lost with the node, and none of them has recovery off.
    [[nodiscard]] bool covers_all();
    checkpoint::ProtectionStatus status_of(Process&);

    // Creates the guest's file at the first use.
    Result<PageStore*> store_of(Protection&);
    // These pages of the guest's next checkpoint go to its family's store, if there can be one.
    void share_pages(HomePid, PageStore&, Ranges);
    PageStore::MayGrow disk_budget_of(const Protection&);
    MachineLedger& ledger() { return ledger_; }
    CheckpointBudgets& budgets() { return budgets_; }

private:
    void end_stay(HomePid);
    void check_inputs_of(HomePid, size_t most);
    void expose_delayed_closes();
    void save(Process&, Parcel&);
    void load(Process&, Parcel&);
    void count_stored_bytes();
    Result<UniqueFd> create_file();

    Hooks hooks_;

    PrivateFiles private_files_;
    Alarm delayed_closes_{loop_, [this] { expose_delayed_closes(); }};
    HolderScan scan_;
    MachineLedger ledger_;
    CheckpointBudgets budgets_;
    std::unordered_map<HomePid, std::unique_ptr<Protection>> guests_;
};

}  // namespace omx
