// Takes a checkpoint of a guest: a migration home that ends with the guest staying, and whose image and pages go to
// disk. If the node has a snapshot, that migration ends before the pages have come. It owns the attempts under way. It
// may call the services and the other core components.
#pragma once
#include "supervisor/base/options/components.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

struct CheckpointerDeps {
    Link& link_;
    Control& control_;
    KeptFiles& kept_;
    SharedFiles& shared_;
    ProcessTable& table_;
    NodeSession& session_;
    Protections& protections_;
    SyscallServer& syscalls_;
    IncomingMigration& incoming_;
};

class Checkpointer : CheckpointerDeps, DeputyNames {
public:
    explicit Checkpointer(const CheckpointerDeps& deps) : CheckpointerDeps(deps) {}

    void join(MigrationRegistry&);
    // The node declines if it expects a pause of more than `longest_s`.
    void start(Process&, CheckpointPurpose, std::optional<double> longest_s);
    [[nodiscard]] bool is_busy_with(HomePid pid) const { return attempts_.contains(pid); }
    // Its guest is frozen for a checkpoint, or is about to be.
    [[nodiscard]] bool stops(HomePid pid) const { return is_busy_with(pid) && !attempts_.at(pid).resumed; }
    [[nodiscard]] bool has_client(HomePid pid) const { return clients_.contains(pid); }
    // It is told the outcome of the guest's next checkpoint.
    void add_client(HomePid pid, uint64_t client) { clients_.emplace(pid, client); }

    void on_frame(View body);
    void on_image(Process&, const HomecomingFrame&);
    // A thread of its deputy has become free.
    void go_on(Process&);
    // The node cannot freeze or dump it.
    void on_refusal(Process& p, const std::string& why) { give_up(p, why); }

private:
    struct Attempt {
        checkpoint::Number number = 0;
        CheckpointPurpose purpose{};
        double began = 0, transfer_began = 0, booked_s = 0;
        std::optional<Checkpoint> made;
        std::vector<Region> regions;
        uint64_t bytes = 0, expected_bytes = 0, hashed_bytes = 0;
        bool may_be_live = false;
        std::optional<double> resumed;  // The time at which the guest went on beside its snapshot.

        // What the node has spent on the snapshot since then.
        [[nodiscard]] double snapshot_cost() const;
    };
    Attempt* receiving(HomePid, checkpoint::Number);
    bool take(const checkpoint::Declined&);
    bool take(const checkpoint::Pages&);
    bool take(const checkpoint::Dropped&);
    bool take(const checkpoint::End&);
    bool take(const checkpoint::Shared&);
    bool take(const checkpoint::SnapshotTaken&);
    bool take(const checkpoint::SnapshotLost&);
    void send(const checkpoint::FromHome&);
    void offer_family_pages(HomePid, Protection&);
    Result<bool> is_settled(Process&, const Image&);
    Status finish_image(Process&, Attempt&);
    Attempt commit_pages(Process&, bool keeps_base);
    void commit(Process&, bool keeps_base);
    void commit_snapshot(Process&, bool keeps_base);
    void refuse(Process&, const Error&);
    void give_up(Process&, const std::string& why);
    Attempt close(HomePid);
    void answer(HomePid, const MovedFrame&);

    std::unordered_map<HomePid, Attempt> attempts_;
    std::multimap<HomePid, uint64_t> clients_;
    checkpoint::Number last_number_ = checkpoint::kFirstNumber;
    double bytes_per_s_ = 110e6;  // A gigabit, until a checkpoint has measured it.
};

}  // namespace omx
