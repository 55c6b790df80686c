// A blocking write to a pipe or socket takes all that it is given, and so does a receive with MSG_WAITALL. If that is
// more than a frame holds, the thread makes the rest from our vDSO (loader/vdso/rest_call.h). It can migrate meanwhile.
#pragma once
#include <sys/user.h>

#include <cstdint>
#include <optional>

#include "protocol/syscalls/table.h"

namespace omx {

struct GuestThread;

class RestOfTransfer {
public:
    // Before the thread gets the result of a call. It is made to stop behind one that may have a rest.
    void on_result(GuestThread&, uint32_t nr, int64_t result);
    void on_stop(GuestThread&);

private:
    std::optional<uint32_t> call_;
};

// The rest is made without ancillary data, so only home can make such a call.
bool is_long_with_control_data(GuestThread&, uint32_t nr, const CallArgs&);

// `regs` stand behind call `nr`, with its result. If it has a rest, they are put in front of that.
void enter_rest(GuestThread&, uint32_t nr, user_regs_struct& regs);

}  // namespace omx
