// What a stage has decided about a forwarded call (docs/internals/forwarding.md#the-stages-at-home). A stage only
// decides, and SyscallServer::carry_out sends what is to be sent.
#pragma once
#include <string>
#include <variant>

#include "protocol/syscalls/marshal.h"

namespace omx {

namespace verdict {

// The next stage gets the call.
struct Pass {};
// The stage has dropped the call, queued it or handed it on. No reply is due now.
struct Taken {};
// The call is not made, and the guest gets this result.
struct AnswerNow {
    ReplyHead head;
};
// The call is not made now. The guest makes it again.
struct Postpone {};
// Only a process that is at home can make the call.
struct SendHome {
    std::string why;
};
// The node may not ask for this call. The process is ended.
struct RefuseCall {
    std::string why;
};

}  // namespace verdict

using CallVerdict = std::variant<verdict::Pass, verdict::Taken, verdict::AnswerNow, verdict::Postpone,
                                 verdict::SendHome, verdict::RefuseCall>;

}  // namespace omx
