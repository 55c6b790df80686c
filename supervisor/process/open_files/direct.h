// What the supervisor needs in order to use a process's files in its place, as the caches and delegations do.
#pragma once


#include "protocol/base/unique_mapping.h"
#include "protocol/syscalls/marshal.h"

namespace omx {

// False if a file size limit is set: SIGXFSZ would go to the supervisor.
bool may_run_calls_directly();

// Lays buffers out in our own memory. A call that needs a guard page is `unusual`.
class OwnArena : public Arena {
public:
    Piece allocate(size_t bytes, size_t alignment) override;
    Piece allocate_before_guard(size_t) override {
        unusual = true;
        return {};
    }
    DeputyAddr bad_address() const override { return DeputyAddr(0x1000); }
    // We make the call before the frame goes, and the kernel only reads there.
    Piece adopt(View v) override {
        return {const_cast<std::byte*>(v.data()), DeputyAddr(reinterpret_cast<uint64_t>(v.data()))};
    }
    void reset();
    bool unusual = false;

private:
    static constexpr size_t kKept = 4 << 20;
    UniqueMapping kept_ = UniqueMapping::anonymous(kKept, MAP_PRIVATE | MAP_NORESERVE);
    size_t used_ = 0;
    std::vector<UniqueMapping> more_;
};

// Whether the kernel would make no difference between a process of home and us when one of us makes a call on a
// descriptor that both have (F22). What a process does natively nobody sees, so it is asked for before each journey.
bool has_our_rights(HomePid);

}  // namespace omx
