// A blocking write to a pipe or socket takes all that it is given, and so does a receive with MSG_WAITALL. If that is
// more than a frame holds, the thread makes the rest from our vDSO (loader/vdso/rest_call.h). It can migrate meanwhile.
#pragma once
#include <sys/user.h>

#include <cstdint>
#include <optional>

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

// `regs` stand behind call `nr`, with its result. If it has a rest, they are put in front of that.
void enter_rest(GuestThread&, uint32_t nr, user_regs_struct& regs);

}  // namespace omx
