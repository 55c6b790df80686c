// The calls that tripwires have announced and that have not ended. A signal handler may run before such a call or
// interrupt it, and make calls of its own, so each is known by its place on the stack.
#pragma once
#include <vector>

#include "protocol/base/types.h"

namespace omx {

class AnnouncedCalls {
public:
    void add(HomeTid, uint64_t stack);
    // Of any call, with the stack pointer and the result that the thread has behind it.
    void on_call_end(HomeTid, uint64_t nr, uint64_t stack, int64_t result);
    void forget(HomeTid);
    [[nodiscard]] bool has(HomeTid) const;

private:
    struct Call {
        HomeTid tid;
        uint64_t stack = 0;
        bool is_interrupted = false;
    };
    std::vector<Call> calls_;
};

}  // namespace omx
