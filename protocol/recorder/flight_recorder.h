// The last events of a supervisor or worker, kept in memory for the case that something goes wrong. An event consists
// of numbers alone, so a record never contains a user's data. docs/internals/debugging.md lists the events.
#pragma once
#include <sys/types.h>

#include <array>
#include <cstddef>
#include <cstdint>

namespace omx {

enum class FrameType : uint16_t;

enum class FlightEvent : uint8_t {
    // Transitions of a DeputyCall. The detail is a system call number.
    call_queue,
    call_post,
    call_finish,
    call_direct,  // Only in the records of earlier releases.
    call_interrupt,
    call_step_aside,
    call_take_up,
    call_give_back,
    call_hold_reply,
    call_keep,
    call_answer,
    call_drop,
    errand_post,
    // Transitions of a ForwardedCall, likewise.
    guest_forward,
    guest_leave_call,
    guest_finish,
    // A state machine got an event that its state does not allow, or a precondition has failed. The detail is a system
    // call number, or kViolatedLine plus the line of the precondition.
    violation,

    // These have no detail.
    errand_finish,
    thread_prepare,
    thread_ready,
    thread_rest,
    thread_resume,
    thread_end,
    guest_rest,
    guest_resume,
    stop_clone,
    stop_exec,
    stop_exit,
    stop_seccomp,
    stop_interrupt,
    stop_syscall,
    stop_trap,
    stop_gone,
    migration_commit,
    handover,

    stop_signal,  // The detail is the signal's number.
    frame,        // The detail is a FrameType.
    activity,     // Of a ProcessState. The detail is an Activity.
    exit_stage,   // Likewise, with an ExitStage.

    // In the order of MigrationKind. The detail is a MigrationPhase.
    outgoing,
    incoming,
    relay,
    checkpoint,
    source,
};

constexpr uint16_t kViolatedLine = 10'000;

struct FlightEntry {
    int64_t time_ns = 0;  // CLOCK_MONOTONIC
    pid_t id = 0;         // The thread or process, or 0.
    uint16_t detail = 0;
    FlightEvent event = FlightEvent::violation;
};

class FlightRecorder {
public:
    static constexpr size_t kCapacity = 512;

    void add(const FlightEntry& entry) {
        auto& place = entries_[total_++ % kCapacity];
        if (place.event == FlightEvent::violation && !old_violation_.time_ns) old_violation_ = place;
        place = entry;
    }
    // The first violation that later events have displaced. Its time is 0 if there is none.
    [[nodiscard]] const FlightEntry& old_violation() const { return old_violation_; }
    [[nodiscard]] uint64_t total() const { return total_; }
    [[nodiscard]] size_t size() const { return total_ < kCapacity ? total_ : kCapacity; }
    // Index 0 is the oldest entry that is still kept.
    const FlightEntry& operator[](size_t index) const { return entries_[(total_ - size() + index) % kCapacity]; }

private:
    uint64_t total_ = 0;
    FlightEntry old_violation_;
    std::array<FlightEntry, kCapacity> entries_{};
};

// The recorder of this process.
const FlightRecorder& flight_recorder();
// Starts an empty recorder in memory that later children share, so that their events can be read after their death.
void share_flight_recorder();

// From now on each event of this process is also passed to `echo`.
void echo_events(void (*echo)(const FlightEntry&));

void record_event(FlightEvent, pid_t id, uint32_t detail = 0);
// `status` is a result of waitpid(2).
FlightEntry entry_of_stop(pid_t tid, int status);
void record_stop(pid_t tid, int status);
// Leaves out calls and replies, which have events of their own, and bulk data, which would displace all else.
void record_frame(FrameType);

// Called for each event. Only test programs define it (tests/holds/hold_points.cc).
[[gnu::weak]] void observe_event(const FlightEntry&);

}  // namespace omx
