// What home's kernel does not know of a process's resource usage, apart from its own CPU time (remote_cpu_time.h): its
// peak memory on nodes, and what its children have used there. Home adds these to all answers, wherever the process is.
#pragma once
#include <deque>
#include <functional>

#include "loader/dump/proc_view.h"
#include "protocol/syscalls/marshal.h"
#include "protocol/wire/codec.h"

namespace omx {

struct NodeUsage {
    uint64_t user_us = 0, system_us = 0, peak_kib = 0;

    void add(const NodeUsage&);
    [[nodiscard]] bool is_empty() const { return user_us + system_us + peak_kib == 0; }
};

// Whether a call's answer may need any of this.
bool reads_usage(uint64_t nr);

class RemoteUsage {
public:
    using IsGone = std::function<bool(HomePid)>;

    void note_peak(uint64_t kib) { peak_kib_ = std::max(peak_kib_, kib); }
    [[nodiscard]] uint64_t peak_kib() const { return peak_kib_; }

    // The child is about to exit. It counts from when it has been waited for, under the id that its parent sees.
    void add_child(HomePid, pid_t seen_id, const NodeUsage&, const IsGone&);
    // A new child has these ids, so an earlier one with either has been waited for unseen.
    void on_id_reused(HomePid, pid_t seen_id);
    [[nodiscard]] std::vector<HomePid> unwaited_children() const;
    // Of those that have been waited for.
    const NodeUsage& children(const IsGone&);
    [[nodiscard]] bool is_empty() const { return peak_kib_ == 0 && unwaited_.empty() && waited_.is_empty(); }

    // Corrects what a successful call has written to `memory`.
    void add_to_answer(uint64_t nr, const CallArgs&, int64_t result, GuestMemory& memory, const IsGone&);

    OMX_FIELDS(unwaited_, waited_, peak_kib_)

private:
    struct Child {
        HomePid pid;
        pid_t seen_id;
        NodeUsage used;
    };

    std::vector<Child> unwaited_;
    NodeUsage waited_;
    // The latest that were found gone and are part of `waited_`. The wait that has reaped one may be unanswered yet.
    std::deque<Child> found_gone_;
    uint64_t peak_kib_ = 0;
    size_t next_sweep_ = 0;
};

// Whether a process has been waited for.
bool is_reaped(HomePid);

// Adds to the text of a stat or status file.
std::string with_remote_usage(ProcFile, std::string text, const NodeUsage& own, const NodeUsage& children);

}  // namespace omx
