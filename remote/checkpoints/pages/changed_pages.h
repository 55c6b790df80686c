// Finds the pages of one guest that differ from its last checkpoint. Write tracking rules pages out where the kernel
// has it, and digests decide on all others.
#pragma once
#include "loader/pages/page_digests.h"
#include "loader/pages/write_tracker.h"
#include "protocol/recovery/messages.h"
#include "remote/process/records/guest.h"

namespace omx {

class ChangedPages {
public:
    struct Estimate {
        uint64_t bytes = 0, to_hash = 0, to_send = 0;
    };

    // Home has the pages of this checkpoint. Returns 0 if they are unknown here, so that all pages count as changed.
    checkpoint::Number compare_with(checkpoint::Number base);
    void add(const checkpoint::Digests&);
    // For a guest that has not run yet. If home has made its image a checkpoint, the next one need not read all memory.
    void track_from_arrival(GuestThread&);
    // While the guest runs.
    Estimate estimate(GuestProcess&) const;

    // For a frozen guest. It removes what need not be read from the ranges of its Homing. Nothing is sampled.
    Estimate begin_pass(GuestThread&, bool may_track);
    // A step of the pass, as PageDigests::take_changed.
    PageSource::Run take_changed(PageSource::Run& rest);
    // Returns the pages that are gone.
    Ranges finish_pass(checkpoint::Number);
    void stop_tracking();

private:
    void try_to_track(GuestThread&);
    Ranges track_again(WriteTracker&, std::span<const Region>);

    checkpoint::Number number_ = 0;  // The checkpoint that the digests describe. 0 during a pass.
    std::optional<PageDigests> digests_;
    Ranges visited_;  // By this pass, or known to be unchanged. They are in any order.
    std::optional<WriteTracker> tracker_;
    Ranges tracked_;
    bool has_tried_tracking_ = false;
    bool is_tracked_ = false;  // The tracker was last asked for that very checkpoint.
};

}  // namespace omx
