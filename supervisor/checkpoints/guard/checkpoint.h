// A guest's last checkpoint, and all that has happened since. Its pages are in a PageStore.
#pragma once
#include "loader/image/image.h"
#include "loader/os/address_ranges.h"
#include "supervisor/checkpoints/undo/action_changes.h"
#include "supervisor/checkpoints/undo/carried_calls.h"
#include "supervisor/checkpoints/undo/held_output.h"
#include "supervisor/checkpoints/undo/retained_signals.h"
#include "supervisor/checkpoints/undo/undo_log.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct Checkpoint {
    Bytes body;  // The image's views may point into it.
    Image image;
    // For each of the image's files. Null if it is no file of home's, or if the pages of its mappings are stored.
    std::vector<std::shared_ptr<UniqueFd>> files;
    RemoteCpuTime cpu_time;
    int64_t monotonic = 0;  // As in a Homecoming.
    double taken_at = 0;
    bool has_pages = true;  // A new program has all its memory in the image.
    CarriedCalls calls;
    ActionChanges actions;
    std::map<HomeTid, InterruptedWait> waits;

    // An error says why a process with this image gets no checkpoint.
    // Its shared memory must have passed adopt_unshared_memory.
    static Result<Checkpoint> of(Image, Bytes body, const KeptFiles&);
    // For the threads of the image, whose deputies have left their calls. An error says why it could not be restored.
    Status note_threads(const DeputyProcess&);
    // Before the guest sets this signal's action, which `actions` can restore.
    void note_action_change(HomePid, int signal);
    // The files whose mappings are stored as pages.
    [[nodiscard]] std::vector<uint32_t> unmappable_files() const;
    [[nodiscard]] Ranges locked_ranges() const;
};

// Such a key stands for shared memory that has no file.
inline bool is_anonymous_memory(const FileKey& key) { return key.device == 0 && key.handle == 0; }

// A checkpoint, and the signals that a rollback to it delivers.
struct RollbackPoint {
    explicit RollbackPoint(Checkpoint from)
        : checkpoint(std::move(from)), signals(std::exchange(checkpoint.image.pending, {})) {}

    Checkpoint checkpoint;
    RetainedSignals signals;
};

// The time from a checkpoint to the next. The guest may run while the checkpoint's pages still come from a snapshot.
// The previous checkpoint protects it meanwhile, if it had one.
class Epoch : public RollbackPoint {
public:
    explicit Epoch(Checkpoint from) : RollbackPoint(std::move(from)) { note_mapped_files(); }
    static Epoch awaiting_pages(Checkpoint, std::optional<Epoch> previous);

    void on_last_page();
    // The pages will not come. False if no rollback is possible then.
    bool fall_back();
    // The guest makes an effect that only the new checkpoint covers.
    void drop_previous();

    [[nodiscard]] bool awaits_pages() const { return awaits_pages_; }
    // What a rollback would use now. Null if the guest is exposed.
    [[nodiscard]] const Checkpoint* restorable() const;
    RollbackPoint* previous() { return previous_ ? &*previous_ : nullptr; }
    void for_each_point(const auto& visit) {
        visit(static_cast<RollbackPoint&>(*this));
        if (previous_) visit(*previous_);
    }
    // The previous checkpoint carries no call that this one does not.
    [[nodiscard]] bool has_far_reaching_call() const { return checkpoint.calls.has_far_reaching_call(); }

    UndoLog undo;
    HeldOutput output;

private:
    void note_mapped_files();

    bool awaits_pages_ = false;
    std::optional<RollbackPoint> previous_;
};

}  // namespace omx
