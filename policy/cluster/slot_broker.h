// Divides the cluster's CPUs among the jobs of one home. It remembers what each job uses and has been promised.
#pragma once
#include <map>

#include "policy/cluster/process_history.h"

namespace omx {

class SlotBroker {
public:
    // `sites` has the measured loads, and `addresses` the address of each site.
    SlotGrant grant(ClientId, const SlotRequest&, std::vector<Site> sites, std::span<const std::string> addresses,
                    double now);
    void forget(ClientId client) { jobs_.erase(client); }

private:
    // A job's part in one site. Measured loads lag, so the highest recent load is kept for a while.
    struct Share {
        float promised = 0, peak = 0, former_peak = 0;
        double since = 0;
        void note(float load, double now);
        [[nodiscard]] float recent() const { return std::max(peak, former_peak); }
    };
    struct JobShares {
        std::map<NodeId, Share> sites;
        double asked = 0;
    };
    void replace_own_loads(ClientId, std::span<Site>) const;

    std::map<ClientId, JobShares> jobs_;
};

}  // namespace omx
