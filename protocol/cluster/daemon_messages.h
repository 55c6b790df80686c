// What supervisors and commands exchange with the daemon of their own machine.
#pragma once
#include "protocol/base/result.h"
#include "protocol/cluster/node_control.h"
#include "protocol/cluster/placement_rules.h"
#include "protocol/cluster/task_messages.h"
#include "protocol/wire/frames.h"

namespace omx {

// Rates are per second of wall time since the previous report.
struct ProcessUsage {
    float demand = 0;  // Runnable threads. Of a remote process only a lower bound is known.
    float cpu = 0;
    float user_cpu = 0;
    float calls = 0;  // Those that have to go home when it is away.
    float bytes = 0;  // Read and written.
};

struct ProcessReport {
    int32_t pid = 0;
    uint64_t started = 0;  // Tells apart two processes that get the same pid.
    int32_t group = 0;     // The lowest pid among the processes that share memory with it, itself included.
    std::string program;
    std::string node;    // The address of the node that it is on. Empty: it is at home.
    std::string reason;  // Why it came home.
    bool in_transit = false;
    bool measured = false;  // `usage` is known.
    ProcessUsage usage;
    float busy_s = 0;  // How long it has been runnable in all.
    float memory_bytes = 0;
    uint32_t threads = 1;
    bool is_evicted = false;  // Its node wants it to leave.
    float awaited_bytes = 0;  // It must come home, and waits for this much memory there.
    bool allows_richer_cpus = false;
    std::vector<CpuFeatures> suspects;  // A node must have at least one feature of each.
    PlacementRules rules;
    OMX_FIELDS(pid, started, group, program, node, reason, in_transit, measured, usage, busy_s, memory_bytes, threads,
               is_evicted, awaited_bytes, allows_richer_cpus, suspects, rules)
};

// Supervisor to daemon: all of its balanced processes.
struct Report {
    std::vector<ProcessReport> processes;
};

// Daemon to supervisor.
struct Proposal {
    uint64_t move = 0;
    int32_t pid = 0;
    std::string node;            // An address. Empty: home.
    bool own_user_only = false;  // The node has to be a process of our user on this machine.
};

// To the daemon, when a proposal has been carried out or has failed.
struct MoveOutcome {
    uint64_t move = 0;
    std::string error;        // Empty: the process has moved.
    bool node_fault = false;  // Other processes would fail to get there, too.
    float bytes = 0;
    float seconds = 0;
};

// Answered by a NodeList.
struct NodesQuery {};

constexpr const char* kNodeHasStopped = "it has been stopped";
constexpr const char* kHowToStartMembers =
    "to start a stopped member, run `omxsup cluster start` on it or where the cluster key is";
constexpr const char* kNodeIsRemoved = "it has been removed from the cluster; run `omxsup cluster leave` on it";

struct NodeRow {
    std::string name;
    std::string address;
    bool is_home = false;
    uint16_t cpus = 0;
    uint16_t guests = 0;
    uint32_t free_mib = 0;
    float speed = 0;  // Relative to this machine.
    float load = 0;
    float outside = 0;
    float age_s = 0;
    std::string unusable;        // Empty: it can take guests from here.
    bool needs_consent = false;  // It is unusable only for jobs without --allow-richer-cpus.
    uint32_t total_mib = 0;
    std::string version;  // It travels in a VersionList. See `add_versions`.
    OMX_FIELDS(name, address, is_home, cpus, guests, free_mib, speed, load, outside, age_s, unusable, needs_consent,
               total_mib)
};

struct NodeList {
    std::vector<NodeRow> nodes;
};

// Answered by a VersionList.
struct VersionsQuery {};

struct VersionRow {
    std::string address, version;
};

// It has only the nodes that have told their version.
struct VersionList {
    std::vector<VersionRow> nodes;
};

// Answered by a MemberList, which is empty in a cluster without keys.
struct MembersQuery {};

// Where a member's key has last been heard from. The name is that of its admission.
struct MemberRow {
    std::array<uint8_t, 32> key{};
    std::string name, address;
    bool is_home = false;
};

struct MemberList {
    std::vector<MemberRow> members;
};

// Answered by an Explanation.
struct WhyQuery {
    int32_t pid = 0;
};

// One move that was made or considered. Gain and cost are seconds.
struct MoveRow {
    std::string node;
    std::string reason;
    float gain_s = 0;
    float cost_s = 0;
};

struct Explanation {
    bool known = false;
    std::string place;
    std::string reason;
    std::vector<int32_t> group;  // The other processes that move with it.
    ProcessUsage usage;
    float memory_bytes = 0;
    MoveRow last;  // Its node is empty if there has been no decision.
    std::string last_error;
    float last_age_s = 0;
    std::vector<MoveRow> passed_over;
};

struct DataFlow {
    int32_t pid = 0;
    std::string node;  // The name of the node that exports the files.
    float bytes_per_s = 0;
};

// From a mount to the daemon, and the daemon's answer to a TrafficQuery.
struct DataTraffic {
    std::vector<DataFlow> flows;
};

struct TrafficQuery {
    int32_t pid = 0;
};

struct DaemonMessage {
    static constexpr uint16_t kVersion = 2;
    std::variant<Report, Proposal, MoveOutcome, NodesQuery, NodeList, WhyQuery, Explanation, NodeCommand, NodeStatus,
                 MoveEvent, EventsQuery, EventList, codec::Retired, codec::Retired, DataTraffic, TrafficQuery,
                 codec::Retired, codec::Retired, codec::Retired, MembersQuery, MemberList, ProtectionReport,
                 DaemonGreeting, TaskNews, TaskVerdict, ReportDetails, HomeReason, GuestNote, VersionsQuery,
                 VersionList>
        body;

    void visit_fields(auto&& visit) {
        auto version = kVersion;
        visit(version, body);
    }
    static Result<DaemonMessage> decode(View);
};

}  // namespace omx
