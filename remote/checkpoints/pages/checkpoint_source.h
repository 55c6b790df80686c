// The node's share in a checkpoint: it judges whether that would be as cheap as home wants, and sends the pages that
// have changed, from the frozen guest or from its snapshot (docs/internals/checkpoints.md). It owns a record of each
// guest's last checkpoint. Freezing and dumping are left to a migration, which it starts through its hook.
#pragma once
#include "remote/checkpoints/pages/changed_pages.h"
#include "remote/checkpoints/pages/snapshots.h"

namespace omx {

class GuestRegistry;

class CheckpointSource : GuestNames {
public:
    CheckpointSource(const WorkerSetup& setup, Link& link, Guests& guests, Snapshots& snapshots,
                     std::function<void(const ComeFrame&)> freeze)
        : setup_(setup), link_(link), guests_(guests), snapshots_(snapshots), freeze_(std::move(freeze)) {}

    void join(GuestRegistry&);
    // False if the body makes no sense.
    bool on_frame(View body);
    // For the only thread of a guest that has its memory, and has not run yet.
    void on_arrival(Thread&);
    // Leaves in the guest's Homing only the ranges that must be read while it is frozen.
    Status begin_pass(Process&);
    // Sends a part of those. True: that was the last.
    Result<bool> send_some(const Process&, PageSource&);
    // In every turn of the loop. True: there is more to send at once.
    bool send_from_snapshots();
    // A pre-copy tracks writes itself, and needs the link.
    void yield_to_precopy(HomePid);

private:
    struct Record {
        ChangedPages pages;
        checkpoint::Request request;
        bool may_be_live = false;
        uint64_t cpu_ticks = 0, bytes_to_hash = 0;
        std::optional<PageSource> snapshot;
    };
    bool take(const checkpoint::Request&, bool may_be_live = false);
    bool take(const checkpoint::LiveRequest& live) { return take(live.request, true); }
    bool take(const checkpoint::Digests&);
    bool take(const checkpoint::Cancel&);
    [[nodiscard]] bool wants_snapshot(const Record&, const ChangedPages::Estimate&) const;
    uint64_t expected_cost_us(Process&, const Record&) const;
    void take_snapshot(GuestThread&, Record&);
    void end_snapshot(HomePid);
    void send(const checkpoint::FromNode&, Link::Priority);
    void send_shared(const checkpoint::Request&);
    void send_changed(Record&, PageSource::Run);
    Result<bool> send_part(Record&, PageSource&);
    void send_end(Record&);

    const WorkerSetup& setup_;
    Link& link_;
    Guests& guests_;
    Snapshots& snapshots_;
    std::function<void(const ComeFrame&)> freeze_;
    std::unordered_map<HomePid, Record> records_;
    std::vector<HomePid> live_;  // Their remaining pages come from snapshots, in this order.
    Bytes body_;
};

}  // namespace omx
