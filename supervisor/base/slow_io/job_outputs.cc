#include "supervisor/base/slow_io/job_outputs.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/uio.h>

#include <algorithm>
#include <condition_variable>
#include <deque>
#include <map>
#include <mutex>
#include <thread>

#include "protocol/base/text.h"
#include "supervisor/base/counters/stats_file.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/base/slow_io/packed_output.h"

namespace omx {
namespace {

using OutputClock = std::chrono::steady_clock;

// An unwritten piece is a lock on its output's socket, at the byte that is the piece's time. All supervisors share the
// socket, so each can tell what the others still owe, and one that has died owes nothing.
off_t mark_of_now() { return OutputClock::now().time_since_epoch().count(); }

void set_mark(int socket, off_t mark, short type) {
    struct flock lock{.l_type = type, .l_whence = SEEK_SET, .l_start = mark, .l_len = 1};
    fcntl(socket, F_SETLK, &lock);
}

bool has_mark_until(int socket, off_t last) {
    struct flock lock{.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = 0, .l_len = last + 1};
    return fcntl(socket, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

// Returns what is left. A file is always ready, and a terminal or an old kernel's pipe knows no RWF_NOWAIT.
std::string_view write_what_fits(int fd, std::string_view text) {
    pollfd room{fd, POLLOUT, 0};
    if (poll(&room, 1, 0) == 0) return text;
    const iovec piece{const_cast<char*>(text.data()), text.size()};
    bool is_pipe = fcntl(fd, F_GETPIPE_SZ) > 0;
    auto bytes = is_pipe ? pwritev2(fd, &piece, 1, -1, RWF_NOWAIT) : -1;
    if (bytes < 0 && (!is_pipe || errno == EOPNOTSUPP)) bytes = write(fd, text.data(), text.size());
    return bytes >= 0 ? text.substr(static_cast<size_t>(bytes)) : errno == EAGAIN ? text : "";
}

class OutputQueue {
public:
    enum class Kind : uint8_t { text, interim_stats, final_stats };

    // A full pipe and a file server do not hold up each other, so each has a `writer`. No queue is ever destroyed, for
    // the reasons that FileThreads has.
    static OutputQueue& of(uint64_t writer) {
        static std::map<uint64_t, OutputQueue*> queues;
        auto& queue = queues[writer];
        if (!queue || queue->process_ != getpid()) queue = new OutputQueue(writer);
        return *queue;
    }

    [[nodiscard]] bool is_writing() {
        const std::scoped_lock lock(mutex_);
        return is_writing_;
    }

    Status add(Kind kind, int output, std::string_view text, std::string_view failure, int messages) {
        const size_t most_bytes = writer_ == kMessageWriter ? 1 << 20 : 64 << 20;
        std::unique_lock lock(mutex_);
        if (auto* last = waiting_.empty() ? nullptr : &waiting_.back();
            last && kind == Kind::text && last->kind == kind && last->number == output && last->failure == failure) {
            // Only a trace gets so long, and the message about it must still pass.
            if (waiting_bytes_ > most_bytes) return fail(fmt::format("{}: its file server is too far behind", failure));
            last->text += text;
            waiting_bytes_ += text.size();
            return {};
        }
        lock.unlock();
        Piece piece{.kind = kind, .number = output, .text = std::string(text), .failure = std::string(failure)};
        bool is_packed = packed_file(messages).has_value();
        if (!threads_.run_now([&] { open_and_mark(piece, messages, is_packed); }) || !piece.output)
            return fail(fmt::format("{}: omxsup has no thread or descriptor left for a served file", failure));
        lock.lock();
        waiting_.push_back(std::move(piece));
        waiting_bytes_ += text.size();
        if (!std::exchange(is_writing_, true)) threads_.run(writer_, [this] { write_all(); });
        return {};
    }

    // It is in the threads' table, and stays open, because closing any copy there would remove the marks.
    int socket_of(int output) {
        const Output* known = nullptr;
        threads_.run_now([&] { known = find_or_open(output); });
        return known ? known->socket : -1;
    }

    void await_end() {
        std::unique_lock lock(mutex_);
        is_idle_.wait(lock, [this] { return !is_writing_; });
    }

private:
    explicit OutputQueue(uint64_t writer) : writer_(writer) {}

    // Its descriptors are in the threads' table.
    struct Output {
        int socket = -1, file = -1;
        std::optional<StatsFile> stats;
        bool has_failed = false;
    };
    struct Piece {
        Kind kind = Kind::text;
        int number = -1;  // Of the output in the caller's table.
        std::string text, failure;
        Output* output = nullptr;
        off_t mark = 0;
        int messages = -1;
        bool owns_messages = false;  // A pipe's reader waits for the last copy.
    };

    // For run_now.
    Output* find_or_open(int output) {
        struct stat socket{};
        if (stat(fmt::format("/proc/self/fd/{}", output).c_str(), &socket) < 0) return nullptr;
        auto& known = outputs_[socket.st_ino];
        if (known.socket < 0) known.socket = threads_.copy_of(output).release();
        if (known.file < 0) known.file = unpack_output(known.socket);
        return known.file < 0 ? nullptr : &known;
    }

    void open_and_mark(Piece& piece, int messages, bool are_messages_packed) {
        if (writer_ == kMessageWriter) {
            piece.owns_messages = true;
            piece.messages = threads_.copy_of(messages).release();
            piece.output = piece.messages < 0 ? nullptr : &outputs_[0];
            return;
        }
        piece.output = find_or_open(piece.number);
        if (!piece.output) return;
        set_mark(piece.output->socket, piece.mark = mark_of_now(), F_RDLCK);
        if (piece.failure.empty()) return;
        piece.owns_messages = !are_messages_packed;
        if (piece.owns_messages)
            piece.messages = threads_.copy_of(messages).release();
        else if (const auto* packed = find_or_open(messages))
            piece.messages = packed->file;
    }

    void write_all() {
        std::unique_lock lock(mutex_);
        while (!waiting_.empty()) {
            auto piece = std::move(waiting_.front());
            waiting_.pop_front();
            waiting_bytes_ -= piece.text.size();
            lock.unlock();
            if (auto written = write_piece(piece); !written && !piece.failure.empty()) {
                piece.output->has_failed = true;
                std::ignore =
                    write_text(piece.messages, fmt::format("omxsup: {}\n", printable(written.error().what)), "");
            }
            if (piece.owns_messages) close(piece.messages);
            set_mark(piece.output->socket, piece.mark, F_UNLCK);
            lock.lock();
        }
        is_writing_ = false;
        is_idle_.notify_all();
    }

    static Status write_piece(const Piece& piece) {
        auto& output = *piece.output;
        if (output.file < 0) return write_text(piece.messages, piece.text, "");
        if (piece.kind != Kind::text) {
            auto& stats = output.stats ? *output.stats : output.stats.emplace(output.file, piece.messages);
            return piece.kind == Kind::final_stats ? stats.write_final(piece.text) : stats.write_interim(piece.text);
        }
        if (output.has_failed) return {};
        OMX_TRY(write_text(output.file, piece.text, piece.failure));
        // NFS sends the data, and tells of a full disk, only at a close.
        int copy = dup(output.file);
        return copy >= 0 && close(copy) < 0 ? Status(fail_errno(piece.failure)) : Status();
    }

    uint64_t writer_;
    pid_t process_ = getpid();
    FileThreads& threads_ = FileThreads::of_this_process();
    std::map<ino_t, Output> outputs_;  // By their sockets.
    std::mutex mutex_;
    std::condition_variable is_idle_;
    std::deque<Piece> waiting_;
    size_t waiting_bytes_ = 0;
    bool is_writing_ = false;
};

}  // namespace

Status write_output(int output, std::string_view text, std::string_view failure, int messages) {
    if (!packed_file(output)) return write_text(output, text, failure);
    return OutputQueue::of(kOutputWriter).add(OutputQueue::Kind::text, output, text, failure, messages);
}

// A local standard error may be full, as in `omxsup run ... 2>&1 | less`. Beyond a MiB that waits, messages are
// dropped.
void write_message(int messages, std::string_view text) {
    if (messages < 0) return;
    if (packed_file(messages)) return void(write_output(messages, text, "", messages));
    auto& late = OutputQueue::of(kMessageWriter);
    const auto rest = late.is_writing() ? text : write_what_fits(messages, text);
    if (rest.empty() || late.add(OutputQueue::Kind::text, messages, rest, "", messages) || late.is_writing()) return;
    std::ignore = write_text(messages, rest, "");
}

Status write_packed_stats(int output, const std::string& report, bool is_final, int messages) {
    auto kind = is_final ? OutputQueue::Kind::final_stats : OutputQueue::Kind::interim_stats;
    return OutputQueue::of(kOutputWriter).add(kind, output, report, "can't write the report of --stats", messages);
}

bool after_outputs(std::span<const int> outputs, std::optional<std::chrono::seconds> patience,
                   std::function<void()> done) {
    using namespace std::chrono_literals;
    const auto last = mark_of_now();
    std::vector<int> sockets;
    for (int output : outputs)
        if (packed_file(output) && has_mark_until(output, last))
            sockets.push_back(OutputQueue::of(kOutputWriter).socket_of(output));
    auto wait = [sockets, last, until = patience ? OutputClock::now() + *patience : OutputClock::time_point::max()] {
        auto is_owed = [last](int socket) { return has_mark_until(socket, last); };
        for (auto pause = 200us; std::ranges::any_of(sockets, is_owed) && OutputClock::now() < until;
             pause = std::min(2 * pause, 50'000us))
            std::this_thread::sleep_for(pause);
    };
    return !sockets.empty() && FileThreads::of_this_process().run(kOutputWaiter, wait, std::move(done));
}

void await_own_outputs() {
    OutputQueue::of(kOutputWriter).await_end();
    OutputQueue::of(kMessageWriter).await_end();
}

}  // namespace omx
