// Sends processes to the node of another supervisor of the job, where a RelayTarget takes them. Image and pages come
// from a guest on this supervisor's node, or from the checkpoint of a lost guest that does not fit at home
// (docs/internals/migration.md). It owns the relays under way. It may call the services and the core.
#pragma once
#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/migration/between_nodes/relay_channel.h"
#include "supervisor/migration/between_nodes/relayed_image.h"
#include "supervisor/migration/between_nodes/spare_nodes.h"

namespace omx {

struct RelaySourceDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    SupervisorGroup& group_;
    JobStats& stats_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    ProcessTable& table_;
    JobPolicy& policy_;
    DeputyInjector& injector_;
    NodeSession& session_;
    MigrationRequests& requests_;
    FileServer& file_server_;
    Protections& protections_;
    Detacher& detacher_;
    IncomingMigration& incoming_;
    Recovery& recovery_;
    DeputyHandovers& handovers_;
};

class RelaySource : RelaySourceDeps, DeputyNames {
public:
    explicit RelaySource(const RelaySourceDeps& deps) : RelaySourceDeps(deps) {}

    void join(MigrationRegistry&);
    // Returns a refusal, or nothing. The outcome goes to the process's requests.
    std::string begin(Process&, NodeSpec);
    void on_found(const NodeFound&);
    // The guest goes on where it is. Without effect if no guest is being relayed, or if its deputy is in transit.
    void abort(HomePid, const Reason&);
    // For each frame of the node. True if it has been passed on.
    bool intercepts(const Frame&);
    // In each turn of the loop. True: there is more to do at once.
    bool tend();
    [[nodiscard]] bool is_busy() const { return !relays_.empty(); }

    // The steps of the ProcessDriver.
    void freeze_if_ready(Process&);
    void on_image(Process&, const HomecomingFrame&);
    void go_on(Process&);

private:
    // The deputy works for the relay while `asking`, and the next node has the image from `restoring` on.
    enum class Stage : uint8_t { finding, preparing, freezing, asking, restoring, restored };
    struct Relay {
        HomePid pid;
        bool is_recovery = false;
        uint64_t request = 0;
        Stage stage = Stage::finding;
        double progress_at = 0;
        SupervisorId target = kLeader;
        std::unique_ptr<RelayChannel> channel;
        RelayNode node;
        RelayedState state;
        uint64_t bytes = 0;

        // Of a guest.
        std::vector<Room> rooms;
        bool is_paused = false;          // The node holds back its pages.
        std::optional<uint64_t> ticket;  // Of the peer link that the nodes have been told to open.

        // Of a recovery.
        std::string spare_node;             // By its name in the daemon's list.
        std::optional<uint64_t> next_page;  // Set while the checkpoint's pages are being sent.
        bool has_sent_pages = false;

        void advance(Stage);
    };
    static bool is_free(const DeputyThread&);
    Relay* find(HomePid);
    void give_up(HomePid, const Reason&);
    void report_failure(HomePid, const Reason&);
    void hear_target(HomePid);
    Status on_target_frame(Relay&, Process&, const Frame&);
    void on_hello(Relay&, Process&, View);
    void open_route(Relay&);
    void on_prepared(Relay&);
    void pass_pages(Relay&, const Frame&);
    void pause(Relay&, bool is_paused);
    void ask_deputy(Relay&, Process&);
    void run_errands(Relay&, Process&);
    Status send_image(Relay&, Process&);
    void tend_guest(Relay&, Process&);
    Status commit_guest(Relay&, Process&);
    Status hand_over(Relay&, std::function<void(Process&, bool is_taken)> on_end);

    // These are in relayed_recoveries.cc.
    void begin_next_recovery();
    Status check_recovery(Process&);
    Status begin_recovery(Process&);
    bool drop_if_not_awaited(Relay&);
    Result<bool> tend_recovery(Relay&, Process&);
    Result<bool> send_stored_pages(Relay&, Process&);
    Status commit_recovery(Relay&, Process&);
    void recover_at_home(HomePid);

    std::map<HomePid, Relay> relays_;
    SpareNodes spare_nodes_{loop_};
    HomePid last_recovery_;
    double next_search_ = 0;
    Alarm next_look_{loop_, [] {}};  // It only wakes the loop.
};

}  // namespace omx
