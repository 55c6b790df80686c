// The daemon's part in a cluster. It connects a ClusterMember to sockets, timers and measurements.
#pragma once
#include "policy/cluster/member.h"
#include "protocol/cluster/guest_notes.h"
#include "protocol/event/alarm.h"
#include "remote/daemon/admin/metrics.h"
#include "remote/daemon/cluster/discovery.h"
#include "remote/daemon/cluster/event_log.h"
#include "remote/daemon/cluster/load_meter.h"
#include "remote/daemon/cluster/local_clients.h"
#include "remote/daemon/cluster/member_keys.h"
#include "remote/daemon/cluster/peer_versions.h"
#include "remote/daemon/cluster/seed_resolver.h"
#include "remote/daemon/main/node.h"

namespace omx {

class ClusterService {
public:
    using Sessions = std::function<std::vector<HomePid>()>;
    using MemoryForGuests = std::function<MemoryStatus()>;
    using OnCommand = std::function<void(std::string_view verb, uid_t user, std::function<void(NodeStatus)> answer)>;
    using OnLoad = std::function<void(const NodeState&)>;
    ClusterService(const NodeOptions&, Loop&, Sessions, MemoryForGuests, OnCommand, OnLoad);

    // Before start(), on a member of a cluster with keys. `revoked` hears of each removed member. `read` is given
    // only if the key files are served, and hears of each change to them.
    Status use_keys(GossipKeys, std::function<void(const PublicKey&)> revoked, const ServedKeys::OnChange& read);
    // `listener` is the node's socket for jobs. A node that was given only --listen waits until another one joins it.
    Status start(int listener);
    void leave();
    void set_modes(NodeModes, Closure);
    void reconfigure();
    std::string metrics();

private:
    // Of a process whose node has died.
    void note_outcome(MoveEvent, uid_t reporter);
    Status open_sockets(int listener);
    void activate();
    void tick();
    [[nodiscard]] NodeList nodes() const;
    void note_event(MoveEvent);
    void command(std::string_view verb, uid_t user, std::function<void(NodeStatus)> answer);
    void on_datagram(const Datagram&, const UdpAddress& from);
    void tell_balancer(ClientId, const DaemonMessage&, double now);
    void on_message(ClientId, const DaemonMessage&);
    ClusterMember::Hooks hooks(const NodeDescription& own);

    const NodeOptions& options_;
    Loop& loop_;
    Sessions sessions_;
    MemoryForGuests memory_;
    OnCommand on_command_;
    OnLoad on_load_;
    GossipSocket socket_;
    UdpAddress address_;
    LocalClients clients_;
    EventLog events_{std::bind_front(&LocalClients::send, &clients_)};
    ClusterMember member_;
    PeerVersions versions_{options_.version, member_.membership(), std::bind_front(&ClusterMember::send, &member_)};
    std::optional<MemberKeys> keys_;
    std::optional<LoadMeter> meter_;  // It exists once the node is in a cluster.
    std::optional<SeedResolver> seeds_;
    std::optional<Discovery> discovery_;
    Alarm next_tick_{loop_, [this] { tick(); }};
    std::map<ClientId, ProtectionReport> protection_;
    GuestNotes guest_notes_;
};

}  // namespace omx
