// Home's half of the pipes that stay on the node. The real pipe is kept empty, with room for all that may come back.
#pragma once
#include "protocol/base/allowance.h"
#include "protocol/delegation/messages.h"
#include "protocol/event/alarm.h"
#include "supervisor/files/delegation/stream_output.h"
#include "supervisor/process/open_files/file_holders.h"

namespace omx {

class DelegatedPipes {
public:
    static constexpr size_t kMaxPipes = 16;
    struct Hooks {
        std::function<UniqueFd(FileHolder)> borrow;  // Invalid unless the holder is a guest that may have delegations.
        std::function<void(const delegation::FromHome&)> send;
    };
    DelegatedPipes(Loop& loop, HolderScan& scan, StreamOutput& output, Hooks hooks)
        : loop_(loop), scan_(scan), output_(output), hooks_(std::move(hooks)) {}

    void offer(FileHolder reader, int64_t asked);
    // These are false for a pipe that the node does not have.
    bool apply(const delegation::PipeData&);
    bool apply(const delegation::TakePipe&);
    bool apply(const delegation::ReturnPipe&);
    [[nodiscard]] bool empty() const { return pipes_.empty(); }
    [[nodiscard]] bool has(FileId) const;
    // A process has opened it, by a name such as /dev/stdin.
    void on_opened(FileId);
    // Adds a recall for each pipe to which a process that we did not see has written.
    void add_recalls(Bytes& body, bool of_all);
    void clear();

private:
    // What the enlargement of a pipe takes of the user's allowance, and where the pipe can be found to undo it.
    struct Enlargement {
        UniqueFd ticket;
        std::vector<delegation::PipeEnd> ends;
    };
    struct Pipe {
        Enlargement enlargement;
        UniqueFd reader;
        std::shared_ptr<OutputStream> writer;
        StreamOutput::Author author;
        Bytes taken;  // Kept in case the pipe is returned before this arrives.
        bool is_emptied = false, is_recalled = false;
    };
    std::vector<delegation::PipeEnd> ends_of(int fd, uint64_t inode);
    void shrink_returned();
    delegation::RecallPipe recall(delegation::Id);

    Loop& loop_;
    HolderScan& scan_;
    StreamOutput& output_;
    Hooks hooks_;
    std::map<delegation::Id, Pipe> pipes_;
    std::map<FileId, Enlargement> returned_;  // Their content has not yet fitted their original size.
    Alarm shrinking_{loop_, [this] { shrink_returned(); }};
    delegation::Id last_id_ = 0;
};

}  // namespace omx
