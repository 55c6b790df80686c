// What a home's daemon remembers of each balanced process: its usage, its last move, and when it may move again.
#pragma once
#include <map>

#include "policy/cluster/stay_account.h"

namespace omx {

// One connection of a supervisor to the daemon.
using ClientId = uint64_t;

struct ProcessRecord {
    ProcessReport report;  // The latest, with its usage smoothed.
    ProcessDetail detail;
    ClientId client = 0;  // 0: no supervisor has it now. It has ended, or is changing its supervisor.
    double reported = 0;
    NodeId node = 0;  // Where `report.node` leads. 0: home, or not found yet.

    bool moving = false;
    NodeId heading = 0;  // Where to. 0: home.
    double arrived = -1e9;
    double resident_until = 0;
    unsigned quick_moves = 0;  // Moves in a row, each soon after the one before.
    double blocked_until = 0;
    std::string blocked_reason;
    unsigned setbacks = 0;
    NodeId avoided = 0;

    float growth = 0;          // Of its memory, in bytes a second.
    float reserved_bytes = 0;  // See RunningTasks.
    uint64_t domain = 0;       // See HomeMemory.
    double domain_until = 0;
    NodeId fled = 0;  // The place that it has last left for memory.

    // Its traffic with exported files, in bytes a second by the node's name.
    std::map<std::string, float> data;
    double data_since = 0, data_until = 0;

    StayAccount account;
    unsigned lost_stays = 0;  // In a row.
    Service service;          // As measured away, or as planned for its move.
    double computed = -1e9;   // When it last needed a whole CPU.

    MoveRow last_decision;
    std::string last_error;
    double decided = 0;

    [[nodiscard]] bool is_away() const { return !report.node.empty(); }
    // Keeps it where it is for `base_s`, which doubles with each setback.
    void back_off(std::string reason, double base_s, double now);
    void arrive(NodeId, std::string address, MoveReason, float transfer_s, double now);
    // It has come home after a stay with this result. A loss keeps it there for a while.
    void close_account(float total_s, double now);
};

class ProcessHistory {
public:
    // Returns the processes that have come home without the balancer's asking, and the nodes that they were on.
    std::vector<std::pair<ProcessRecord*, NodeId>> update(ClientId, const Report&, double now);
    void note_details(ClientId, const ReportDetails&);
    // One process, ahead of its supervisor's next report. Null if it is moving.
    ProcessRecord* add(const ProcessReport&, double now);
    void note_traffic(const DataTraffic&, double now);
    [[nodiscard]] bool has_traffic(double now) const { return now < traffic_until_; }
    void disconnect(ClientId);
    void forget_ended(double now);

    ProcessRecord* find(int32_t pid);
    std::map<int32_t, ProcessRecord>& all() { return records_; }
    [[nodiscard]] float demand_at_home() const;
    [[nodiscard]] bool has_live_processes() const;

private:
    void release(ClientId, int32_t pid);

    std::map<int32_t, ProcessRecord> records_;
    std::map<ClientId, std::vector<int32_t>> reported_by_;
    double traffic_until_ = 0;
};

}  // namespace omx
