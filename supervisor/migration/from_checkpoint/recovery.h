// Restores a process whose guest is gone from its checkpoint, by a migration home that has the checkpoint as its source
// (docs/internals/checkpoints.md). It owns the recoveries under way. It may call the services and the other core
// components.
#pragma once
#include "supervisor/base/options/components.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

struct RecoveryDeps {
    const JobSetup& setup_;
    ProcessTable& table_;
    InheritedPages& inherited_;
    OldCopies& old_copies_;
    LateWrites& late_writes_;
    Protections& protections_;
    FirstCheckpoints& first_;
    SyscallServer& syscalls_;
    Termination& termination_;
    IncomingMigration& incoming_;
};

class Recovery : RecoveryDeps, DeputyNames {
public:
    Recovery(const RecoveryDeps& deps, std::function<void(const std::string&)> say)
        : RecoveryDeps(deps), say_(std::move(say)) {}

    void join(MigrationRegistry&);
    // Nothing of the guest can reach home any more. False if it is not protected. `what` begins the line for the user,
    // and `loss` the one with which the process ends if the recovery fails after all.
    bool begin(Process&, std::string what, std::string loss);
    // Ahead of all other handlers of `gone` and `lost`. True: the process is recovered, and the frame is done with.
    bool intercepts(const Frame&);
    // In every turn of the loop. True: there is more to do at once.
    bool tend();
    [[nodiscard]] bool is_busy() const { return !rollbacks_.empty(); }

    // For IncomingMigration. One process is restored at a time, so that each finds the memory that is really left.
    bool waits_its_turn(HomePid);
    // -1: the pages of its mappings are stored.
    [[nodiscard]] int file_of(HomePid, size_t index) const;
    void on_failure(Process&, std::string_view why);
    // For RelaySource, once the process has been rolled back.
    [[nodiscard]] const Checkpoint& checkpoint_of(HomePid) const;

private:
    struct Rollback {
        std::string what, loss;
        std::optional<Checkpoint> checkpoint;  // From the moment at which files have been rolled back.
        Repeats repeats;
        uint64_t filled_to = 0;
        bool waits_its_turn = false, has_begun_to_fill = false;
    };
    // What the line says. It travels with a process that is restored on another node.
    struct Announcement {
        std::string what, former_node;
        double taken_at = 0;
    };
    enum class Calls : uint8_t { over, running, changed };
    [[nodiscard]] bool is_restoring() const;
    bool step(Process&, Rollback&);
    Calls stop_calls(Process&, const Checkpoint&);
    bool end_newer_threads(Process&, const Checkpoint&);
    void roll_back(Process&, Rollback&);
    Result<bool> fill(Process&, Rollback&);
    [[nodiscard]] Announcement announcement_of(const Rollback&) const;
    void announce(Process&, const Announcement&, const Repeats&);

    std::function<void(const std::string&)> say_;

    std::map<HomePid, Rollback> rollbacks_;  // A process whose deputy is in transit is not in the table.
};

}  // namespace omx
