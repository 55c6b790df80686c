#include "supervisor/checkpoints/guard/checkpoint.h"

#include "loader/image/remote_regions.h"
#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/base/masks.h"
#include "supervisor/checkpoints/pages/locked_pages.h"
#include "supervisor/checkpoints/pages/secrecy.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/parasite/slots.h"

namespace omx {
namespace {

Ranges locked_ranges_of(const Image& image) {
    Ranges locked;
    for (const auto& region : image.regions)
        if (region.traits & trait::locked) append(locked, {region.start, region.end});
    return locked;
}

Status may_be_checkpointed(const Image& image, const KeptFiles& kept) {
    if (image.borrows) return fail("it runs in its parent's memory");
    // Programs lock memory or forbid dumps to keep secrets off the disk.
    OMX_TRY(check_dumpable(image.threads.empty() ? HomeTid(image.pid.value) : image.threads.front().tid));
    if (image.locks_future || bytes_of(locked_ranges_of(image)) > LockedPages::kMostBytes)
        return std::unexpected(Error{"it has locked memory beyond 1 MiB", kKeepsSecrets});
    OMX_TRY(leave_room_for_deputy(image.regions));
    for (const auto& region : image.regions) {
        if (region.kind != RegionKind::shared_file) continue;
        const auto& file = image.files.at(static_cast<size_t>(region.file));
        if (!is_remote(file) && kept.find(image.pid, file) < 0) return fail("it has a shared mapping that can change");
    }
    return {};
}

}  // namespace

Result<Checkpoint> Checkpoint::of(Image image, Bytes body, const KeptFiles& kept) {
    OMX_TRY(may_be_checkpointed(image, kept));
    Checkpoint made{.body = std::move(body), .image = std::move(image), .taken_at = monotonic_seconds()};
    for (const auto& file : made.image.files) made.files.push_back(kept.share(made.image.pid, file));
    made.actions = ActionChanges(made.image, false);
    return made;
}

void Checkpoint::note_action_change(HomePid pid, int signal) {
    auto& former = image.actions.at(static_cast<size_t>(signal - 1));
    if (has_pages && former.handler <= 1 && !actions.contains(signal))
        former.handler = TaskStatus(pid).mask("SigIgn") & bit(signal) ? 1 : 0;
    actions.add(signal);
}

std::vector<uint32_t> Checkpoint::unmappable_files() const {
    std::vector<uint32_t> indices;
    for (uint32_t i = 0; i < files.size(); i++)
        if (!files[i] && !is_remote(image.files[i]) && !is_anonymous_memory(image.files[i])) indices.push_back(i);
    return indices;
}

Ranges Checkpoint::locked_ranges() const { return locked_ranges_of(image); }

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

Epoch Epoch::awaiting_pages(Checkpoint from, std::optional<Epoch> previous) {
    Epoch epoch(std::move(from));
    epoch.awaits_pages_ = true;
    if (!previous) return epoch;
    epoch.undo = std::move(previous->undo);
    epoch.undo.cut();
    epoch.previous_ = std::move(static_cast<RollbackPoint&>(*previous));
    return epoch;
}

// A rollback maps them again, so the guest must not empty them.
void Epoch::note_mapped_files() {
    for (const auto& key : checkpoint.image.files) undo.inputs().note_needed({key.device, key.inode});
    for (const auto& file : checkpoint.files)
        if (const auto id = file ? cached_id_of(file->get()) : std::nullopt) undo.inputs().note_needed(*id);
}

void Epoch::on_last_page() {
    awaits_pages_ = false;
    drop_previous();
}

void Epoch::drop_previous() {
    if (std::exchange(previous_, std::nullopt)) undo.forget_before_cut();
}

bool Epoch::fall_back() {
    if (!previous_) return !awaits_pages_;
    static_cast<RollbackPoint&>(*this) = std::move(*previous_);
    previous_.reset();
    awaits_pages_ = false;
    undo.remove_cut();
    return true;
}

const Checkpoint* Epoch::restorable() const {
    if (!awaits_pages_) return &checkpoint;
    return previous_ ? &previous_->checkpoint : nullptr;
}

}  // namespace omx
