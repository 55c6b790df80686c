// Writes that have returned to a guest under recover = "always", and that home makes only when a checkpoint lies behind
// them. A rollback drops them unseen. No more is held than the file or pipe has room for.
#pragma once
#include "protocol/syscalls/marshal.h"
#include "supervisor/files/delegation/delegated_file.h"
#include "supervisor/files/delegation/stream_output.h"

namespace omx {

class HeldOutput {
public:
    // A copy of the descriptor, if the supervisor may write to it late. Otherwise it is invalid.
    using Borrow = std::function<UniqueFd(int number)>;
    using OnFailure = std::function<void(FileId, int file, int error)>;

    // `call` has its buffers in our memory. Returns its result, or nothing if it cannot be held. No descriptor of the
    // process may change while output is held.
    std::optional<int64_t> hold(HomePid, const HomeCall& call, const Borrow&);
    void release(HomePid, StreamOutput&, const OnFailure&);

    [[nodiscard]] bool is_empty() const { return writes_.empty(); }
    [[nodiscard]] bool has(FileId) const;

private:
    struct Target {
        FileId id{};
        std::unique_ptr<DelegatedFile> file;
        std::shared_ptr<OutputStream> stream;
    };
    struct Write {
        int number;
        HomeTid tid;
        int64_t offset;
        Bytes data;
    };
    Target* target_of(HomePid, int number, const Borrow&);

    std::map<int, Target> targets_;
    std::map<FileId, uint64_t> stream_bytes_;
    uint64_t file_bytes_ = 0;
    std::vector<Write> writes_;
};

}  // namespace omx
