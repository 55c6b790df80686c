// Reports the death of a supervisor, with which its deputies die (docs/internals/losses.md). Each supervisor names its
// guests to a witness beforehand: to the leader, or if it is the leader, to this machine's daemon. It owns those notes,
// and may call the services.
#pragma once
#include <set>

#include "protocol/cluster/daemon_client.h"
#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/links/group/supervisor_group.h"

namespace omx {

struct SupervisorDeathsDeps {
    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    JobReport& report_;
    Losses& losses_;
};

class SupervisorDeaths : SupervisorDeathsDeps {
public:
    explicit SupervisorDeaths(const SupervisorDeathsDeps& deps) : SupervisorDeathsDeps(deps) {}

    void join(MigrationRegistry&);
    void on_note(SupervisorId from, const WitnessedGuest&);
    void on_end(SupervisorId);
    // The job's command can be gone before the channel of its dead supervisor has closed.
    void look_for_deaths();
    // This supervisor ends in order.
    void sign_off();

private:
    void name_soon(HomePid);
    void name_guests();
    void take_back(HomePid);
    void tell_witness(const WitnessedGuest&);

    std::set<HomePid> unnamed_, named_;
    std::map<SupervisorId, std::map<int32_t, WitnessedGuest>> witnessed_;
    DaemonClient daemon_{loop_, [](const DaemonMessage&) {}, [this] { named_.clear(); }};
    Alarm next_notes_{loop_, [this] { name_guests(); }};
};

}  // namespace omx
