// What a deputy does for a journey, there or back: one list of operations after the other, each made when the last is done.
#include <cstring>

#include "protocol/syscalls/table.h"
#include "supervisor/job.h"

namespace omx {

namespace {
bool is_error(int64_t result) { return result < 0 && result > -4096; }
}  // namespace

// True: the thread is at it. False: there was none left.
Result<bool> Job::next_errand(Thread& t, Errands& errands) {
    while (!errands.empty()) {
        auto errand = std::move(errands.front());
        errands.pop_front();
        auto ops = errand();
        if (!ops) return std::unexpected(ops.error());
        if (ops->empty()) continue;
        post_ours(t, *ops);
        return true;
    }
    return false;
}

Status Job::errand_done(Thread& t) {
    auto& slot = t.process->slots->slot(t.slot);
    for (uint32_t i = 0; i < slot.op_count; i++) {
        auto& done = ops_of(slot)[i];
        if (is_error(done.result) && !(done.flags & OMX_OP_MAY_FAIL))
            return fail(fmt::format("{}({:#x}, {:#x}): {}", call_name(done.nr), done.args[0], done.args[1],
                                    std::strerror(static_cast<int>(-done.result))));
    }
    return {};
}

}  // namespace omx
