// What is to happen to a process that is stopped behind its exec.
#pragma once
#include "supervisor/base/options/reasons.h"

namespace omx {

enum class Hold : uint8_t {
    keep,        // It runs at home, traced.
    let_go,      // It is detached.
    hand_over,   // Its node has yet to be chosen, and may be another supervisor's.
    await_node,  // It begins at home only if its node refuses it.
    exec_again,  // Tracing has taken something from this exec, so it executes once more, untraced.
};

struct Judgement {
    Hold hold = Hold::keep;
    std::string reason;  // Empty if it may leave.
    Cause cause = Cause::other;

    static Judgement because(Hold hold, Cause cause) { return {hold, Reason(cause).text, cause}; }
};

}  // namespace omx
