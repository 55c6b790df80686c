// Tells whether a process keeps its memory off the disk, and when a guest may have begun to.
#pragma once
#include <string>

#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include "protocol/syscalls/table.h"
#include "protocol/wire/codec.h"

namespace omx {

// The code of an error if a process gets no checkpoint because of its secrets.
constexpr int kKeepsSecrets = ENOKEY;

// Fails if PR_GET_DUMPABLE would not give 1 in that thread, however privileged the supervisor is.
Status check_dumpable(HomeTid);

class SecrecyWatch {
public:
    void on_call(uint32_t nr, const CallArgs&);
    void on_refusal(const Error&);
    // Only the node learns whether a lock succeeds, so it must be asked how much is locked.
    [[nodiscard]] bool may_have_locked() const { return may_have_locked_; }
    void on_locked(uint64_t bytes);

    // Why what is stored of the guest must be deleted, or empty.
    std::string reason(HomeTid, bool is_exposed);
    void reset() { *this = {}; }
    OMX_FIELDS(may_have_changed_, may_have_locked_, has_locked_, reason_)

private:
    bool may_have_changed_ = false, may_have_locked_ = false, has_locked_ = false;
    std::string reason_;
};

}  // namespace omx
