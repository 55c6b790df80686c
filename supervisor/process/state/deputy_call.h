// The state machine of one deputy thread and its calls (docs/internals/architecture.md has the diagram). It does no I/O
// and knows no component: others act on the thread, tell it what has happened, and ask it what may happen next.
//
// An event that the state does not allow is recorded as a violation and still applied, unless the thread has ended. A
// test stops at one, whereas an abort of the product would cost the user a job that might well have finished.
#pragma once
#include "protocol/recorder/flight_recorder.h"
#include "supervisor/process/state/active_call.h"

namespace omx {

class DeputyCall {
public:
    enum class State : uint8_t {
        unborn,     // Its parent's clone has announced it, but it has not stopped yet.
        preparing,  // It is on its way from an exec, a fork or the program's code to its mailbox.
        idle,       // It waits at its mailbox.
        calling,    // Its mailbox is posted.
        home,       // It runs the program's code.
        resting,    // It is stopped in the program's code, to leave home.
        ended,
    };
    // What is to be done with a call that arrives.
    enum class Admission : uint8_t {
        start,
        queue,
        retry,     // A second clone that a node of release 0.4.0 asks for in advance. The node asks again.
        conflict,  // The node has broken the rule of one call at a time.
    };
    // How a call that arrives relates to one that its guest has left in a migration.
    enum class Repetition : uint8_t {
        none,
        finished,  // It is that call, and the reply is kept.
        running,   // It is that call, and the reply will go to the new origin.
        handler,   // It is a signal handler's call, which ends the one that is still running.
    };
    enum class Readiness : uint8_t {
        free,     // The thread can do a migration's work now.
        in_call,  // The migration may go on around its call.
        busy,     // The migration must wait for an errand, or for a clone that was given back.
    };

    explicit DeputyCall(HomeTid tid) : tid_(tid) {}

    // Events of the thread.
    void prepare();
    void become_ready();
    void run_at_home();
    void rest();
    void end();

    // Events of a call that arrives.
    Repetition recognise(const CallHead&, const CallOrigin&, bool is_migrating);
    void queue(const CallOrigin&, View body);
    // The caller starts or answers it.
    QueuedCall take_queued();
    // It has not begun, so the guest restarts it after its migration.
    void drop_queued();

    // Events of the active call.
    void begin(ActiveCall);
    void begin_errand();
    // The mailbox is about to be handed to the deputy. `last_nr` is its last operation, which names an errand.
    void post(uint32_t last_nr);
    // The deputy is back at its mailbox.
    void finish();
    void end_errand();
    // A signal or a migration has ended the call, with this restart code.
    void interrupt(uint16_t restart);
    // The call goes on after a spurious wake-up.
    void note_wake_up(uint16_t restart);
    void note_written(uint64_t bytes);
    void note_deadline(std::chrono::steady_clock::time_point);
    void note_time_out(std::chrono::nanoseconds original);
    void note_child(HomeTid);
    // Only the guest's own operation is posted again.
    void repost();
    void step_aside(const SlotOp&, uint16_t restart);
    // Returns the operation to post.
    SlotOp take_up();
    // False if that clone is neither queued nor active.
    bool give_back(uint64_t id);
    // The guest goes on without the reply, and will repeat the call.
    void outlive_migration();
    // The call has had no effect, and the caller begins it anew.
    ActiveCall withdraw();
    // The process ends, so no reply is due any more.
    void abandon();

    // Events of the reply. They take the guest's active call, or else the one that is aside.
    void hold_reply(const ReplyHead&);
    std::optional<ReplyHead> release_reply();
    ActiveCall answer();
    void keep(KeptReply);
    std::optional<KeptReply> take_kept();
    // The guest goes back to a checkpoint. Only a call that is still running stays, and `reply` replaces all else.
    void roll_back(std::optional<KeptReply> reply);

    // Requests that take effect at the thread's next stop.
    void ask_to_leave() { asked_to_leave_ = true; }
    bool take_leave_request() { return std::exchange(asked_to_leave_, false); }
    void ask_to_step_aside() { asked_to_step_aside_ = true; }
    bool take_step_aside_request() { return std::exchange(asked_to_step_aside_, false); }

    // Questions.
    [[nodiscard]] State state() const { return state_; }
    [[nodiscard]] bool is_idle() const { return state_ == State::idle; }
    [[nodiscard]] bool is_posted() const { return state_ == State::calling; }
    [[nodiscard]] bool is_at_home() const { return state_ == State::home; }
    [[nodiscard]] bool has_ended() const { return state_ == State::ended; }
    [[nodiscard]] bool has_guest_call() const { return active_ && !active_->from.ours(); }
    [[nodiscard]] bool runs_guest_call() const { return is_posted() && has_guest_call(); }
    [[nodiscard]] bool has_errand() const { return active_ && active_->from.ours(); }
    [[nodiscard]] bool is_given_back() const { return active_ && active_->in_vain; }
    [[nodiscard]] bool holds_reply() const { return held_reply_.has_value(); }
    [[nodiscard]] bool is_asked_to_leave() const { return asked_to_leave_; }
    [[nodiscard]] Admission admission(uint32_t nr, bool is_held_up) const;
    [[nodiscard]] Readiness readiness_to_move() const;
    // Each is null if there is none.
    [[nodiscard]] const ActiveCall* active() const { return active_ ? &*active_ : nullptr; }
    [[nodiscard]] const QueuedCall* queued() const { return queued_ ? &*queued_ : nullptr; }
    [[nodiscard]] const ActiveCall* aside() const { return aside_ ? &aside_->call : nullptr; }
    [[nodiscard]] const KeptReply* kept() const { return kept_ ? &*kept_ : nullptr; }

private:
    void note(FlightEvent) const;
    void expect(bool condition) const;
    ActiveCall& current();
    ActiveCall take_unanswered();

    HomeTid tid_;
    State state_ = State::unborn;
    std::optional<ActiveCall> active_;
    std::optional<QueuedCall> queued_;
    std::optional<AsideCall> aside_;
    std::optional<KeptReply> kept_;
    std::optional<ReplyHead> held_reply_;
    bool asked_to_step_aside_ = false;
    bool asked_to_leave_ = false;
};

}  // namespace omx
