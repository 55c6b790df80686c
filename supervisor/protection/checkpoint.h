// A guest's last checkpoint, and all that has happened since. Its pages are in a PageStore.
#pragma once
#include "loader/image/image.h"
#include "supervisor/process/deputies.h"
#include "supervisor/protection/carried_calls.h"
#include "supervisor/protection/held_output.h"
#include "supervisor/protection/retained_signals.h"
#include "supervisor/protection/undo_log.h"

namespace omx {

class KeptFiles;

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
    std::map<HomeTid, InterruptedWait> waits;

    // An error says why a process with this image gets no checkpoint.
    static Result<Checkpoint> of(Image, Bytes body, const KeptFiles&);
    // For the threads of the image, whose deputies have left their calls. An error says why it could not be restored.
    Status note_threads(const DeputyProcess&);
    // The files whose mappings are stored as pages.
    [[nodiscard]] std::vector<uint32_t> unmappable_files() const;
    // The signals whose actions a rollback restores, so that the guest may change them and stay protected.
    [[nodiscard]] uint64_t restorable_actions() const;
};

Status may_be_checkpointed(const Image&, const KeptFiles&);

// The time in which a guest is protected by one checkpoint.
struct Epoch {
    explicit Epoch(Checkpoint from)
        : checkpoint(std::move(from)), signals(std::exchange(checkpoint.image.pending, {})) {}

    Checkpoint checkpoint;
    RetainedSignals signals;
    UndoLog undo;
    HeldOutput output;
};

}  // namespace omx
