// Decides when a guest's call site is rewritten (docs/internals/island.md). It owns the island's code and the
// pages that all islands read. It may call the services and the other core components.
#pragma once
#include "remote/process/records/guest.h"

namespace omx {

class FastPath : GuestNames {
public:
    FastPath(const WorkerSetup& setup, Guests& guests, MetadataCache& metadata)
        : setup_(setup), guests_(guests), metadata_(metadata) {}

    void join(GuestRegistry&);
    Status prepare();
    // The thread is about to get the answer to a call that its island could have made.
    void heat_site(Thread&);
    void on_stop(Thread&);
    // Negative if guests get no island.
    [[nodiscard]] int island_code() const { return island_code_.get(); }
    [[nodiscard]] int island_news() const { return island_news_.get(); }

private:
    const WorkerSetup& setup_;
    Guests& guests_;
    MetadataCache& metadata_;

    UniqueFd island_code_, island_news_;  // Every guest maps these.
    omx_news* news_ = nullptr;            // The worker's mapping of island_news_.
};

}  // namespace omx
