// The supervisors of one job. The first is the leader, and each other one has a channel to it, over which the leader
// passes on their messages. A job that needs one supervisor has no table and no channel.
//
// It owns the channels, and a copy of each handover until that is confirmed. So a process is never left parked: if its
// next supervisor ends, the handover is delivered here instead.
#pragma once
#include <deque>
#include <map>

#include "protocol/transport/link.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/links/group/supervisor_table.h"

namespace omx {

class SupervisorGroup {
public:
    struct Hooks {
        // It may run in the middle of other work, so it only keeps books. It returns the answer to a question, or
        // nothing if the message has to wait for `on_message`.
        std::function<std::optional<bool>(const GroupMessage&)> on_urgent;
        std::function<void(const GroupMessage&)> on_message;
        std::function<void(HomePid, PeerConnection)> on_connection;
        // That supervisor has ended, in order or not, and its row is as it has left it. It runs like `on_urgent`.
        std::function<void(SupervisorId)> on_end;
    };
    SupervisorGroup(GroupSetup, Loop&, Hooks);
    ~SupervisorGroup();
    SupervisorGroup(const SupervisorGroup&) = delete;
    SupervisorGroup& operator=(const SupervisorGroup&) = delete;

    // In the leader, for a supervisor that is about to be started. Its row is free again when it closes the channel.
    Result<GroupSetup> add_member();

    [[nodiscard]] SupervisorId id() const { return id_; }
    [[nodiscard]] bool is_leader() const { return id_ == kLeader; }
    [[nodiscard]] bool is_listed() const { return is_listed_; }
    // 0 if the leader has ended.
    [[nodiscard]] pid_t leader() const { return is_leader() || !channels_.empty() ? leader_ : 0; }
    // Empty while the job has had only one supervisor.
    [[nodiscard]] std::span<SupervisorRow> rows() const { return table_ ? table_->rows() : std::span<SupervisorRow>(); }
    // The supervisor that traces a thread, or that it is on its way to. Empty if that is none of this group.
    [[nodiscard]] std::optional<SupervisorId> supervisor_of(HomeTid) const;
    [[nodiscard]] bool has_unconfirmed() const {
        return !unconfirmed_.empty() || !inbox_.empty() || !transits_.empty();
    }
    [[nodiscard]] bool has_messages() const { return !inbox_.empty(); }

    // Notes the job's present number of CPUs under --wide. Returns the largest that any of its supervisors has noted.
    uint32_t raise_most_cpus(uint32_t);

    // Returns the number that the NodeFound will have.
    uint64_t find_node(const NodeSpec&, Newcomer);
    // For the relay of that process. The connection ends at once if that supervisor is gone.
    Result<PeerConnection> connect(SupervisorId, HomePid);
    // The deputy of a relayed process is on its way to that supervisor, or no longer is.
    void note_transit(HomePid, std::optional<SupervisorId>);

    void send(SupervisorId to, GroupMessage::Body);
    void send_to_all(const GroupMessage::Body&);
    // These wait for the answers, for a second at most. They return false if one is no.
    bool ask(std::span<const SupervisorId>, const GroupMessage::Body&);
    bool ask_all(const GroupMessage::Body&);
    // Takes what has arrived, or arrives within that time. Returns false if nothing has.
    bool hear(int timeout_ms = 0);
    // Once, and briefly, the leader waits for members that are still starting.
    void await_members();
    // Runs `on_message` for what has been heard. Returns false if there was nothing.
    bool deliver();

private:
    Status found();
    void open_channel(SupervisorId, UniqueFd channel, UniqueFd door);
    void on_door(SupervisorId);
    Status pass_connection(SupervisorId to, HomePid, PeerConnection);
    void read_channel(SupervisorId);
    void on_channel_end(SupervisorId);
    void route(GroupMessage);
    void accept(GroupMessage);
    void bounce(GroupMessage);
    [[nodiscard]] std::vector<SupervisorId> others() const;

    Loop& loop_;
    Hooks hooks_;
    SupervisorId id_;
    pid_t leader_;
    bool is_listed_;
    std::optional<SupervisorTable> table_;
    std::map<SupervisorId, UniqueFd> doors_;  // One beside each channel, for passing connections.
    std::map<SupervisorId, std::unique_ptr<Link>> channels_;
    std::map<std::pair<SupervisorId, uint64_t>, GroupMessage> unconfirmed_;
    std::deque<GroupMessage> inbox_;
    std::map<HomePid, SupervisorId> transits_;
    uint64_t last_find_ = 0, question_ = 0;
    size_t answers_due_ = 0;
    uint32_t most_cpus_ = 0;  // For the time before there is a table.
    bool is_all_yes_ = true, has_awaited_members_ = false;
};

// For a new supervisor that ends before it has a group.
void tell_leader(const GroupSetup&, const Started&);

}  // namespace omx
