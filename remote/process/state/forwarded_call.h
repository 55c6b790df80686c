// The state machine of one guest thread's forwarded call (docs/internals/architecture.md has the diagram). It does no
// I/O and knows no component. As at home, an event that the state does not allow is recorded as a violation and still
// applied.
#pragma once
#include <chrono>
#include <optional>

#include "protocol/syscalls/marshal.h"

namespace omx {

// A trapped call.
struct GuestCall {
    uint64_t id = 0;            // Names it on the link. 0 until it is sent.
    uint64_t notification = 0;  // 0 if the thread is held in a ptrace stop instead.
    uint32_t nr = 0;
    bool both = false;  // The node's kernel runs it too, after home's.
    CallArgs args{};
    std::chrono::steady_clock::time_point since{};  // When it was sent.
    bool before_handler = false;                    // The worker makes it, to ask home for the next signal.
};

class ForwardedCall {
public:
    explicit ForwardedCall(HomeTid tid) : tid_(tid) {}

    void send(const GuestCall&);
    void mark_before_handler() { current_.before_handler = true; }
    // The thread leaves the call to migrate, and home goes on with it.
    void leave();
    // The reply to a call that the thread has left. It reaches the thread through its registers.
    void keep_reply(const ReplyHead&);
    // The thread's registers have it now.
    void drop_kept_reply() { kept_reply_.reset(); }
    // The call is answered, or its thread is gone. Returns it, or an empty one.
    GuestCall end();
    // The thread has stopped for a migration.
    void rest();
    // The migration is over for this node. A reply that was kept is dropped, so read it first.
    void resume();

    // Empty unless a call is pending.
    [[nodiscard]] const GuestCall& current() const { return current_; }
    [[nodiscard]] bool is_pending() const { return current_.id != 0; }
    [[nodiscard]] bool awaits(uint64_t id) const { return current_.id == id; }
    // False for a call of which the node has to make a part when home has answered.
    [[nodiscard]] bool may_be_left() const;
    [[nodiscard]] bool was_left() const { return was_left_; }
    // The call whose reply home must put into the migrated thread, or 0.
    [[nodiscard]] uint64_t left_unanswered() const { return was_left_ ? current_.id : 0; }
    [[nodiscard]] const std::optional<ReplyHead>& kept_reply() const { return kept_reply_; }
    [[nodiscard]] bool is_at_rest() const { return is_at_rest_; }

private:
    void expect(bool condition) const;

    HomeTid tid_;
    GuestCall current_;
    std::optional<ReplyHead> kept_reply_;
    bool was_left_ = false;
    bool is_at_rest_ = false;
};

}  // namespace omx
