// What has happened to a job's processes, for `omxsup jobs` and `omxsup cancel` (docs/internals/jobs.md). The leader
// has the whole job's. It is bounded, however long the job is.
#pragma once
#include "protocol/base/types.h"
#include "protocol/wire/codec.h"

namespace omx {

// A process, and not a later one with its pid.
struct KnownProcess {
    HomePid pid;
    uint64_t started = 0;  // In ticks since the boot.

    // Empty if it has ended.
    static std::optional<KnownProcess> of(HomePid);
    [[nodiscard]] bool is_alive() const { return of(pid) == *this; }
    [[nodiscard]] uint64_t age_ms() const;
    bool operator==(const KnownProcess&) const = default;
};

uint64_t ticks_since_boot();

struct JobEvent {
    enum class Kind : uint8_t {
        command_ended,  // The value is its wait status.
        peak_memory,    // The value is in KiB.
        recovered,
        cancelled,
        killed,    // It is cancelled, and each process that a supervisor has or gets is to be killed.
        untraced,  // The process goes on without a supervisor, and is still the job's.
        detached,  // A user has taken the process out of the job, or it is a child from before the job.
        saved,     // It is in a file, and its processes are to be killed.
    };
    Kind kind{};
    uint64_t value = 0;
    KnownProcess process{};
};

struct LostProcess {
    HomePid pid;
    std::string node, command;
    bool operator==(const LostProcess&) const = default;
};

// A sentence for each of these, and one for the rest of `count` losses.
std::vector<std::string> describe_losses(const std::vector<LostProcess>&, uint64_t count);

class JobTally {
public:
    static constexpr size_t kMaxProcesses = 1 << 16, kMaxLosses = 100;

    // Returns false if that is no news.
    bool add(const JobEvent&);
    void add_loss(const LostProcess&);

    [[nodiscard]] std::optional<int> wait_status() const { return has_status_ ? std::optional(status_) : std::nullopt; }
    [[nodiscard]] uint64_t peak_bytes() const { return peak_kib_ << 10; }
    [[nodiscard]] uint64_t recovered() const { return recovered_; }
    [[nodiscard]] uint64_t lost() const { return lost_; }
    // The first kMaxLosses. They are not encoded.
    [[nodiscard]] const std::vector<LostProcess>& losses() const { return losses_; }
    [[nodiscard]] bool is_cancelled() const { return is_cancelled_; }
    [[nodiscard]] bool is_killed() const { return is_killed_; }
    [[nodiscard]] bool is_saved() const { return is_saved_; }
    // Whether some of the job has run where no supervisor could count it.
    [[nodiscard]] bool is_partial() const { return is_partial_; }
    // Some of these may have ended.
    [[nodiscard]] const std::vector<KnownProcess>& untraced() const { return untraced_; }
    [[nodiscard]] const std::vector<KnownProcess>& detached() const { return detached_; }

    OMX_FIELDS(has_status_, status_, peak_kib_, recovered_, lost_, is_cancelled_, is_partial_, untraced_, detached_)

private:
    bool remember(std::vector<KnownProcess>&, const KnownProcess&);

    bool has_status_ = false, is_cancelled_ = false, is_killed_ = false, is_saved_ = false, is_partial_ = false;
    int32_t status_ = 0;
    uint64_t peak_kib_ = 0, recovered_ = 0, lost_ = 0;
    std::vector<KnownProcess> untraced_, detached_;
    std::vector<LostProcess> losses_;
    size_t next_sweep_ = 0;
};

}  // namespace omx
