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
    // Only a new program's image is sure to have every action. A node reports just handlers.
    ActionChanges(const Image& image, bool is_new_program) {
        // After a rollback a signal can meet the former action. So these are only the signals that a program causes
        // itself, and SIGINT, which is meant to end it.
        for (int signal : {SIGINT, SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGSEGV, SIGPIPE, SIGXFSZ, kCancelThread, kSetIds})
            if (is_new_program || image.actions.at(static_cast<size_t>(signal - 1)).handler > 1)
                restorable_ |= bit(signal);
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
    static constexpr int kCancelThread = 32, kSetIds = 33;  // glibc handles these from its first thread on.
    static uint64_t mask_of(int signal) { return signal >= 1 && signal <= 64 ? bit(signal) : 0; }

    uint64_t restorable_ = 0, changed_ = 0;
};

}  // namespace omx
