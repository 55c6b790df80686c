// Passes the deputy of a relayed process from one supervisor to the next, which is the commit of a relay. It owns the
// records of deputies that the next supervisor has not confirmed, and takes them back if that fails.
#pragma once
#include "supervisor/base/options/components.h"
#include "supervisor/migration/between_nodes/relay_channel.h"
#include "supervisor/migration/between_nodes/relayed_image.h"
#include "supervisor/process/tracing/parking.h"

namespace omx {

struct DeputyHandoversDeps {
    Loop& loop_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    Termination& termination_;
};

class DeputyHandovers : DeputyHandoversDeps, DeputyNames {
public:
    // The record is in the table again, and is forgotten afterwards if the deputy has been taken.
    using OnEnd = std::function<void(Process&, bool is_taken)>;
    struct Hooks {
        std::function<void(const Frame&)> on_frame;
    };

    DeputyHandovers(const DeputyHandoversDeps& deps, Hooks hooks)
        : DeputyHandoversDeps(deps), hooks_(std::move(hooks)) {}

    // Stops its idle threads, and handles the signals that come first. Those may end the relay, so that `channel` gives
    // null. After an error they run again. Otherwise the caller closes the channel, which tells the target to take the
    // deputy.
    Status give(HomePid, SupervisorId to, const std::function<RelayChannel*()>& channel, RelayedState, OnEnd);
    // True if the frame reports the end of a guest whose deputy is in transit. It is handled when that is over.
    bool defers(const Frame&);
    // In each turn of the loop.
    void tend();

    // The target's side. Returns the threads, which are stopped, or none if it has not got them.
    std::vector<ParkedThread> take(Parcel&, RelayedState&);
    void resume(std::span<const ParkedThread>);

private:
    struct Transit {
        std::unique_ptr<Process> process;
        std::vector<ParkedThread> threads;
        UniqueFd lock, answer;
        OnEnd on_end;
        std::optional<std::pair<FrameType, Bytes>> last_frame;
    };
    bool stop(HomePid, std::vector<ParkedThread>&, const std::function<RelayChannel*()>& channel);
    void finish(Transit, bool is_taken);

    Hooks hooks_;
    std::map<HomePid, Transit> transits_;
};

}  // namespace omx
