// The signals whose actions a guest has changed since a checkpoint, and which a rollback restores. It does no I/O.
#pragma once
#include <sys/syscall.h>

#include <csignal>

#include "loader/image/image.h"
#include "protocol/base/masks.h"
#include "protocol/wire/codec.h"

namespace omx {

class ActionChanges {
public:
    ActionChanges() = default;
    // Only a new program's image has every action. A node reports just handlers, and the deputy shows which of the
    // other signals are ignored. That tells nothing of SIGCHLD's flags, nor of SIGTRAP, which a deputy uses itself.
    ActionChanges(const Image& image, bool is_new_program) : restorable_(~uint64_t{0}) {
        for (int signal = 1; !is_new_program && signal <= std::ssize(image.actions); signal++) {
            const bool is_reported = image.actions.at(static_cast<size_t>(signal - 1)).handler > 1;
            const bool needs_report = signal == SIGCHLD || (image.handled & bit(signal));
            if (signal == SIGTRAP || (needs_report && !is_reported)) restorable_ &= ~bit(signal);
        }
        for (const auto& thread : image.threads) {
            restorable_ &= ~thread.blocked;  // It may be pending, and ignoring it would discard it.
            // The checkpoint may carry this call, whose effect then has to stay.
            if (thread.regs.orig_rax == SYS_rt_sigaction) restorable_ &= ~mask_of(static_cast<int>(thread.regs.rdi));
        }
    }

    [[nodiscard]] bool can_restore(int signal) const { return restorable_ & mask_of(signal); }
    void add(int signal) { changed_ |= mask_of(signal); }
    [[nodiscard]] bool contains(int signal) const { return changed_ & mask_of(signal); }
    OMX_FIELDS(restorable_, changed_)

private:
    static uint64_t mask_of(int signal) { return signal >= 1 && signal <= 64 ? bit(signal) : 0; }

    uint64_t restorable_ = 0, changed_ = 0;
};

}  // namespace omx
