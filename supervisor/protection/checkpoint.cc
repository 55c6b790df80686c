#include "supervisor/protection/checkpoint.h"

#include "loader/image/remote_regions.h"
#include "protocol/base/masks.h"
#include "protocol/base/monotonic.h"
#include "supervisor/calls/slots.h"
#include "supervisor/process/kept_files.h"
#include "supervisor/protection/secrecy.h"

namespace omx {

Status may_be_checkpointed(const Image& image, const KeptFiles& kept) {
    if (image.borrows) return fail("it runs in its parent's memory");
    // Programs lock memory or forbid dumps to keep secrets off the disk.
    OMX_TRY(check_dumpable(image.threads.empty() ? HomeTid(image.pid.value) : image.threads.front().tid));
    auto is_locked = [](const auto& region) { return (region.traits & trait::locked) != 0; };
    if (image.locks_future || std::ranges::any_of(image.regions, is_locked))
        return std::unexpected(Error{"it has locked memory", kKeepsSecrets});
    OMX_TRY(leave_room_for_deputy(image.regions));
    for (const auto& region : image.regions) {
        if (region.kind == RegionKind::shared_anonymous) return fail("it has shared memory");
        if (region.kind != RegionKind::shared_file) continue;
        const auto& file = image.files.at(static_cast<size_t>(region.file));
        if (!is_remote(file) && kept.find(image.pid, file) < 0) return fail("it has a shared mapping that can change");
    }
    return {};
}

Result<Checkpoint> Checkpoint::of(Image image, Bytes body, const KeptFiles& kept) {
    OMX_TRY(may_be_checkpointed(image, kept));
    Checkpoint made{.body = std::move(body), .image = std::move(image), .taken_at = monotonic_seconds()};
    for (const auto& file : made.image.files) made.files.push_back(kept.share(made.image.pid, file));
    return made;
}

std::vector<uint32_t> Checkpoint::unmappable_files() const {
    std::vector<uint32_t> indices;
    for (uint32_t i = 0; i < files.size(); i++)
        if (!files[i] && !is_remote(image.files[i])) indices.push_back(i);
    return indices;
}

// After a rollback a signal can meet the former action. So these are only the signals that a program causes itself, and
// SIGINT, which is meant to end it. An inherited blocked signal may be pending, and ignoring it would discard it.
uint64_t Checkpoint::restorable_actions() const {
    constexpr int kCancelThread = 32, kSetIds = 33;  // glibc handles these from its first thread on.
    if (has_pages || image.threads.empty()) return 0;
    uint64_t signals = 0;
    for (int signal : {SIGINT, SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGSEGV, SIGPIPE, SIGXFSZ, kCancelThread, kSetIds})
        signals |= bit(signal);
    return signals & ~image.threads.front().blocked;
}

Status Checkpoint::note_threads(const DeputyProcess& p) {
    cpu_time = p.remote_cpu;
    for (const auto& state : image.threads) {
        auto found = p.threads.find(state.tid);
        if (found == p.threads.end()) return fail("a thread of it has ended meanwhile");
        const auto& call = found->second->call;
        if (!calls.add(state, call.kept(), call.has_guest_call() ? &call.active()->call : nullptr))
            return fail(fmt::format("thread {} handles a signal while its call goes on", state.tid.value));
        auto can_take = [&](const PendingSignal& signal) { return !(state.blocked & bit(signal.info.si_signo)); };
        if (std::ranges::any_of(image.pending, can_take)) calls.on_signal();
        waits[state.tid] = found->second->interrupted_wait;
    }
    return {};
}

}  // namespace omx
