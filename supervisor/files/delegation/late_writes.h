// What becomes of writes that a guest believes to be done: one that failed is reported by a later call, and one that
// is still held keeps its author's later effects waiting. It calls higher layers only through its hooks.
#pragma once
#include <set>

#include "protocol/event/alarm.h"
#include "supervisor/files/delegation/stream_output.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class LateWrites : DeputyNames {
public:
    struct Hooks {
        // It gets the frames that were deferred.
        std::function<void(const Frame&)> on_frame;
        std::function<void(HomePid writer)> on_failure;
    };
    LateWrites(Loop& loop, ProcessTable& table, JobReport& report, Hooks hooks)
        : table_(table),
          report_(report),
          hooks_(std::move(hooks)),
          output_(loop, [this] { go_on(); }),
          check_(loop, [this] { go_on(); }) {}

    void join(MigrationRegistry&);
    StreamOutput& output() { return output_; }
    void note_failure(HomePid, FileId, const std::string& path, int error);
    // Not 0: the call is not made, and gives this errno.
    int error_before(const Thread&, const CallHead&);
    // A close takes place in any case, and only its result changes.
    void correct_result(HomeTid, uint32_t nr, ReplyHead&);
    // Until the result is called, the process cannot close that file. A copy of ours would keep its locks for longer.
    std::function<void()> hold_up_closes(HomePid, FileId);
    [[nodiscard]] bool holds_up(const Thread&, View call) const;
    // True if the frame ends a process's stay, and is kept until its output has been written.
    bool defers(const Frame&);

private:
    struct Failure {
        HomePid pid;
        FileId file;
        std::string path;
        int error = 0;
        bool is_reported = false;
        HomeTid closer;
    };
    // Not empty while the process has yet to learn of a failure. Only its calls through this supervisor can report one.
    [[nodiscard]] std::string why_must_stay(HomePid) const;
    void go_on();
    [[nodiscard]] bool closes_held_file(const Thread&, const CallHead&) const;

    ProcessTable& table_;
    JobReport& report_;
    Hooks hooks_;

    StreamOutput output_;
    Alarm check_;  // Notices that a process whose frame is deferred has been killed.
    std::vector<Failure> failures_;
    std::multiset<std::pair<HomePid, FileId>> held_files_;
    std::map<HomePid, std::pair<FrameType, Bytes>> deferred_;
};

}  // namespace omx
