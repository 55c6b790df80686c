// Answers commands and the library. It owns the listings that wait for the node, and the requests that wait for
// another move to end. It may call every component.
#pragma once
#include <map>
#include <optional>

#include "protocol/event/alarm.h"
#include "supervisor/job/loop/give_up_requests.h"
#include "supervisor/links/control/control.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct Listed {
    uint64_t client;
    PlacedFrame placed;
    std::chrono::steady_clock::time_point asked;
};

struct ControlServerDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    Control& control_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    JobPolicy& policy_;
    NodeSession& session_;
    MigrationRequests& requests_;
    HomeProcfs& procfs_;
    Protections& protections_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    RelaySource& relay_;
    CheckpointPlanner& planner_;
    JobBalancing& balancing_;
    MoveOrders& orders_;
};

class ControlServer : ControlServerDeps, DeputyNames {
public:
    explicit ControlServer(const ControlServerDeps& deps) : ControlServerDeps(deps) {}

    void on_ask(uint64_t client, const AskFrame&);
    void on_library(int socket, std::string_view request);
    PlacedFrame placed(Process&);
    void tell_askers();
    // Takes up one request whose process has come to rest. Returns whether there was one.
    bool resume_postponed();
    // True if `ps` had asked the node this.
    bool completes_listing(uint64_t query, std::string_view text);

private:
    void on_steer(uint64_t client, const AskFrame&, Process&);
    void send_job_of(HomePid, int socket, bool with_descriptors);
    void bring_home(Process&, Wish, bool by_balancer, std::string_view place);
    bool gives_up_handover(Asker&, Process&);
    void call_off(uint64_t client, HomePid);
    [[nodiscard]] bool is_in_other_move(const Process&) const;
    void postpone(uint64_t client, const AskFrame&);
    void call_off_waiting_moves(HomePid);
    bool leads_to_own_node(uint64_t client, const AskFrame&);
    void order_checkpoint(uint64_t client, Process&);
    void tell_all(uint64_t client, bool with_protection);
    void tell_one(uint64_t client, PlacedFrame, std::optional<std::string_view> use_there);
    void tell_unanswered(uint64_t client, std::vector<PlacedFrame>, std::chrono::milliseconds waited);
    void end_overdue_listings();
    void tell_whose(uint64_t client, const AskFrame&, const Process&);
    [[nodiscard]] bool would_leave(const Process&) const;
    MovedFrame how_far(const Asker&);

    std::map<uint64_t, Listed> listed_;       // By the id of the query for its usage on the node.
    std::map<uint64_t, AskFrame> postponed_;  // By client.
    GiveUpRequests give_ups_{{setup_, loop_, link_, control_, session_}};
    Alarm listing_deadline_{loop_, [this] { end_overdue_listings(); }};
};

}  // namespace omx
