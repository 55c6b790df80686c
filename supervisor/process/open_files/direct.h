// Calls that the supervisor runs itself on a copy of the deputy's descriptor: whoever reads the link runs the call, so
// that no other process has to be woken. Only where nobody can tell who called (a white list), and only when the call
// can't wait; everything else is the deputy's.
//
// How long a copy may live: supervisor/process/open_files/descriptors.h. Non-blocking attempts use RWF_NOWAIT, never O_NONBLOCK, which
// belongs to the open file and would show in the deputy.
#pragma once
#include <sys/stat.h>

#include <memory>
#include <optional>

#include "protocol/base/unique_mapping.h"
#include "protocol/syscalls/marshal.h"

namespace omx {

// False if a file size limit is set: SIGXFSZ would go to the supervisor.
bool may_run_calls_directly();

// Lays buffers out in our own memory. Anything unusual (a guard page is needed) makes the call the deputy's.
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
// Whether such a call may be worth a look at its descriptor (args[0]) at all.
bool may_run_directly(uint32_t nr, const CallArgs&);
// What is behind a descriptor, as far as running calls on it goes.
// `proc`: a file of /proc, which may be about a process that is away (home_procfs.cc).
enum class DescriptorKind : uint8_t { regular, proc, harmless_device, pipe, other };
DescriptorKind kind_of(int fd);
// Runs it on `fd`, a copy. nullopt: the deputy must run it; nothing has happened.
std::optional<int64_t> run_directly(const HomeCall&, int fd, DescriptorKind);

}  // namespace omx
