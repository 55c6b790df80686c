// Makes the image with which a process leaves home its first checkpoint, which so costs no traffic. The deputy keeps
// the memory until it has been stored. This owns the stores that are being filled. It may call the services and the
// other core components.
#pragma once
#include "loader/pages/page_digests.h"
#include "supervisor/base/options/components.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

struct FirstCheckpointsDeps {
    const JobSetup& setup_;
    Link& link_;
    KeptFiles& kept_;
    SharedFiles& shared_;
    ProcessTable& table_;
    Protections& protections_;
};

class FirstCheckpoints : FirstCheckpointsDeps, DeputyNames {
public:
    explicit FirstCheckpoints(const FirstCheckpointsDeps& deps) : FirstCheckpointsDeps(deps) {}

    void join(MigrationRegistry&);
    bool is_wanted_for(Process& p) { return protections_.mode_of(p) != RecoverMode::off; }
    // An error if the process must always be protected, and would not be with this image.
    Status may_leave(Process&, const Image&);
    void on_new_program(Process&, const Image&);
    // It takes the image.
    void on_departure(Process&, Departure&);

    // In every turn of the loop. False: there was nothing to do.
    bool store_some();
    [[nodiscard]] bool is_storing(HomePid pid) const { return storing_.contains(pid); }
    // Before anything changes the deputy's memory.
    void finish(Process&);

private:
    struct Storing {
        PageSource source;
        std::vector<SlotOp> emptying;  // Postponed.
        DigestSeed seed = new_digest_seed();
        PageDigests hash{seed};
    };
    Result<Checkpoint> checkpoint_of(Image, const Departure*);
    Protection* begin(Process&, Result<Checkpoint>);
    Status reserve(Process&, Protection&, uint64_t shared_bytes = 0);
    Result<bool> store(Protection&, HomePid, Storing&);
    // True: there is more to do.
    bool step(Process&);
    void give_up(Process&, Protection&, std::string_view obstacle);
    void end_storing(Process&);

    std::unordered_map<HomePid, std::unique_ptr<Storing>> storing_;
    Bytes body_;
};

constexpr std::string_view kNodeTakesNoCheckpoints = "its node takes no checkpoints";

}  // namespace omx
