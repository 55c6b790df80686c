// Parked forks of guests, which keep their memory as it was at a checkpoint (docs/internals/checkpoints.md). It owns
// those processes. They are no guests, never run the program's code, and may end at any time.
// A write to a tracked or copied huge page splits it, until khugepaged joins it again.
#pragma once
#include <functional>
#include <map>
#include <optional>
#include <span>

#include "loader/image/image.h"
#include "remote/process/start/pid_namespace.h"

namespace omx {

struct GuestThread;
struct WorkerSetup;

// Whether a fork has this region's content, and keeps it.
bool is_in_snapshot(const Region&);

class Snapshots {
public:
    // Their pids among the guests follow those of the families' bases.
    static constexpr pid_t kFirstId = 10, kLastId = kLastHelperId;

    Snapshots(const WorkerSetup& setup, std::function<bool()> is_kernel_cloning)
        : setup_(setup), is_kernel_cloning_(std::move(is_kernel_cloning)) {}

    // A guest that rewrites its memory needs as much again while its snapshot lasts.
    [[nodiscard]] bool has_room_for(HomePid guest, uint64_t bytes) const;
    // All threads of the guest are at rest, and their registers are saved. Returns the snapshot's id.
    std::optional<HomeTid> take(GuestThread&, std::span<const Region>);
    [[nodiscard]] bool is_alive(HomePid guest) const;
    [[nodiscard]] bool has_any() const;
    void end(HomePid guest);
    // A guest needs this id.
    void vacate(pid_t);
    // Memory is short, so no more are taken for a while. False if there was none.
    bool drop_all();

private:
    [[nodiscard]] std::optional<pid_t> free_id() const;

    const WorkerSetup& setup_;
    std::function<bool()> is_kernel_cloning_;
    std::map<pid_t, HomePid> guests_;  // By id. One that has been killed has no guest, and may not be reaped yet.
    double shortage_ends_ = 0;
};

}  // namespace omx
