// The daemon's handle on its gate (gate.h). It owns the connection to that process, and starts it again if it has died.
#pragma once
#include <list>

#include "protocol/event/alarm.h"
#include "remote/daemon/cluster/key_reading.h"
#include "remote/daemon/gate/crowding.h"
#include "remote/daemon/gate/gate.h"

namespace omx {

// A member's connection, before the job's own handshake. The daemon passes `key_pipe` on unread.
struct MemberConnection {
    JobOwner owner;
    UniqueFd socket, key_pipe;
};

class GateProcess {
public:
    using OnMember = std::function<void(MemberConnection)>;
    GateProcess(Loop& loop, const PublicKey& gossip_key, bool keys_are_served, OnMember on_member)
        : loop_(loop), gossip_key_(gossip_key), keys_are_served_(keys_are_served), on_member_(std::move(on_member)) {}

    Result<GateGreeting> start();
    // The connection waits if the gate is busy, and is closed if there is no gate.
    void hand_over(UniqueFd);
    // For served key files. The gate gets the reading before any further connection.
    void go_by(const KeyReading&);

private:
    struct Caller {
        UniqueFd socket;
        Origin origin;
    };
    Status launch();
    Result<GateGreeting> take_greeting();
    void send_backlog();
    void on_restarted(const Result<GateGreeting>&);
    void on_readable();
    void restart();

    Loop& loop_;
    PublicKey gossip_key_;
    bool keys_are_served_;
    OnMember on_member_;
    WatchedFd gate_{loop_};
    bool has_greeted_ = false;
    std::optional<KeyReading> reading_;
    bool owes_reading_ = false;
    Alarm restart_{loop_, [this] { restart(); }};
    std::list<Caller> backlog_;  // While the gate's queue is full, so that a flood displaces only itself.
    Alarm retry_{loop_, [this] { send_backlog(); }};
};

}  // namespace omx
