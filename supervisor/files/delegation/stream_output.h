// Writes to pipes and terminals for guests that have not waited. It never blocks: what does not fit is held, in order.
#pragma once
#include <sys/stat.h>

#include <deque>
#include <map>

#include "loader/procfs/maps.h"
#include "protocol/base/bytes.h"
#include "protocol/event/loop.h"

namespace omx {

struct OutputStream {
    UniqueFd fd;
    FileId id{};
    bool is_pipe = false;
    bool may_block = false;  // It could not be opened again, so `fd` is the process's own open file.

    // Null unless `copy` is open for blocking writes to a pipe, /dev/null or the process's controlling terminal.
    static std::shared_ptr<OutputStream> open(UniqueFd copy, const struct stat&, HomePid);
    // It has a reader, and is not full.
    [[nodiscard]] bool is_ready() const;
    [[nodiscard]] uint32_t room() const;
    // Returns what is left. Without a reader nothing is, as if the reader had left just afterwards.
    [[nodiscard]] View write(View) const;
};

class StreamOutput {
public:
    struct Author {
        HomePid pid;
        HomeTid tid;
    };
    // `drained` is called when the last held byte of a stream has been written.
    StreamOutput(Loop& loop, std::function<void()> drained) : loop_(loop), drained_(std::move(drained)) {}

    void write(const std::shared_ptr<OutputStream>&, Author, View);
    [[nodiscard]] size_t held_bytes() const { return held_bytes_; }
    [[nodiscard]] bool holds(FileId id) const { return queues_.contains(id); }
    [[nodiscard]] bool holds(const std::function<bool(Author)>& is_meant) const;
    // Makes a pipe larger than its users have made it, until shrink() finds that its content fits again.
    bool enlarge(const OutputStream&, int bytes);
    // False if it is still larger.
    bool shrink(const OutputStream&);
    [[nodiscard]] int original_size(const OutputStream&) const;

private:
    struct Queue {
        std::shared_ptr<OutputStream> stream;
        std::deque<std::pair<Author, Bytes>> writes;
    };
    struct Sizes {
        int original, enlarged;
    };
    void on_writable(FileId);

    Loop& loop_;
    std::function<void()> drained_;
    std::map<FileId, Queue> queues_;
    std::map<FileId, Sizes> enlarged_;
    size_t held_bytes_ = 0;
};

UniqueFd open_without_blocking(int fd, int access);

}  // namespace omx
