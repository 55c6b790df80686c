// What a node's owner sets and sees through the daemon's local socket.
#pragma once
#include "protocol/wire/codec.h"

namespace omx {

// Why a node takes no guests.
enum class Closure : uint8_t { open, blocked, send_only, hours, in_use, battery, quiet, no_sandbox, blocked_by_user };

constexpr std::string_view describe(Closure closure) {
    constexpr std::array<std::string_view, 9> kTexts{"",
                                                     "its owner has blocked guests",
                                                     "it only sends jobs",
                                                     "it takes no guests at this hour",
                                                     "its owner is using it",
                                                     "it runs on battery",
                                                     "it does not tell its load",
                                                     "it cannot make a sandbox for guests; run `omxsup doctor` there",
                                                     "one of its users has blocked guests"};
    auto index = static_cast<size_t>(closure);
    return index < kTexts.size() ? kTexts[index] : "it takes no guests";
}

// The switches of `omxsup ctl`.
struct NodeModes {
    bool block = false, stay = false, lstay = false, quiet = false;
};

// Answered by a NodeStatus.
struct NodeCommand {
    // Leaves the node blocked as if by a user, who may undo that.
    static constexpr const char* kBlockAsUser = "block-as-user";
    std::string verb;  // That, one of `omxsup ctl`, or "guests".
};

struct GuestRow {
    int32_t pid = 0, home_pid = 0;
    std::string owner, program, command;
    uint64_t cpu_ms = 0, resident_bytes = 0;
};

struct NodeStatus {
    std::string error, name;
    NodeModes modes;
    Closure closure = Closure::open;
    uint32_t jobs = 0, guests = 0;
    uint32_t moves = 0;          // Of its own processes, under way.
    std::vector<GuestRow> rows;  // Only for "guests".
};

// A command sends one for a move that it has made, and a supervisor for a process that it has lost. The daemon sets the
// time and the user.
struct MoveEvent {
    // In `to`. Then `reason` is the command line, and `error` the cause.
    static constexpr const char* kLost = "(lost)";
    // In `to`. The process has been restored from a checkpoint. Unless that was at home, the node's name follows.
    static constexpr const char* kRecovered = "(recovered)";
    // In the reason of such an event, and in that of the process's next reports.
    static constexpr const char* kWasRestored = "; it was restored from ";
    int32_t pid = 0;
    std::string program, from, to, reason;
    std::string error;  // Empty: the process has moved.
    uint64_t unix_ms = 0;
    uint32_t uid = 0;

    [[nodiscard]] bool is_loss() const { return to == kLost; }
    [[nodiscard]] bool is_recovery() const { return to.starts_with(kRecovered); }
};

// Supervisor to daemon, for the metrics: its guests whose recovery is not off. It holds until the next one, or until
// the connection ends.
struct ProtectionReport {
    uint32_t protected_count = 0;
    float oldest_s = 0;  // The age of the oldest checkpoint that protects one.
    uint64_t stored_bytes = 0;
    std::vector<std::string> exposing_calls;  // One for each exposed guest. Empty if no call has exposed it.
};

// From a supervisor to whoever reports its death: the job's leader, or the leader's daemon.
struct GuestNote {
    int32_t pid = 0;
    std::string node;  // Empty: the process would no longer die with this supervisor.
    std::string program, command;
    bool ends_job = false;  // Its policy has lost = "job".

    [[nodiscard]] MoveEvent as_loss() const {
        return {pid, program, node, MoveEvent::kLost, command, supervisor_has_died(node)};
    }
    static std::string supervisor_has_died(const std::string& its_node) {
        return "the supervisor for node " + its_node + " has died (killed, or out of memory at home?)";
    }
};

// Answered by an EventList, and by another for each event while the connection lasts.
struct EventsQuery {};

struct EventList {
    std::vector<MoveEvent> events;
};

}  // namespace omx
