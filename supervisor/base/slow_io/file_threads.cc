#include "supervisor/base/slow_io/file_threads.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <deque>
#include <future>
#include <map>
#include <mutex>
#include <vector>

#include "protocol/base/detached_thread.h"

namespace omx {

// One thread keeps the table alive, starts the others, and runs what cannot wait.
class FileThreads::Pool {
public:
    using Clock = std::chrono::steady_clock;

    // Runs on that thread, and returns only if it cannot begin.
    void keep_table(int events, std::promise<bool>& has_begun) {
        // The kernel copies a few descriptors before it closes them. The caller waits, so none outlives its original.
        if (close_range(0, ~0U, CLOSE_RANGE_UNSHARE) == 0) {
            for (int standard = 0; standard <= STDERR_FILENO; standard++) open("/dev/null", O_RDWR);
            process_ = static_cast<int>(syscall(SYS_pidfd_open, getpid(), 0));
            events_ = copy_of(events).release();
        }
        keeper_ = gettid();
        has_begun.set_value(events_ >= 0);
        if (events_ < 0) return;
        std::unique_lock lock(mutex_);
        while (true) {
            if (urgent_) (*urgent_)(), urgent_ = nullptr, urgent_is_done_.notify_one();
            constexpr std::chrono::milliseconds kTryAgain{20};
            bool is_settled = start_workers() && waiters_.empty();
            is_settled ? has_news_.wait(lock) : void(has_news_.wait_for(lock, kTryAgain));
            release_waiters();
        }
    }

    [[nodiscard]] UniqueFd copy_of(int fd) const {
        return UniqueFd(static_cast<int>(syscall(SYS_pidfd_getfd, process_, fd, 0)));
    }
    [[nodiscard]] pid_t keeper() const { return keeper_; }

    void run(uint64_t server, Work work, Work done) {
        const std::scoped_lock lock(mutex_);
        queues_[server].waiting.push_back({std::move(work), std::move(done)});
        has_news_.notify_one();
    }

    void run_now(const Work& work) {
        std::unique_lock lock(mutex_);
        urgent_ = &work;
        has_news_.notify_one();
        urgent_is_done_.wait(lock, [this] { return !urgent_; });
    }

    void close_later(uint64_t server, int fd, Work first, Work done) {
        std::unique_lock lock(mutex_);
        auto number = ++last_close_;
        closes_[number] = Clock::now();
        lock.unlock();
        auto work = [this, fd, number, first = std::move(first)] {
            if (first) first();
            close(fd);
            const std::scoped_lock held(mutex_);
            closes_.erase(number);
            release_waiters();
        };
        run(server, work, std::move(done));
    }

    bool after_recent_closes(Work done) {
        const std::scoped_lock lock(mutex_);
        if (!has_recent_close(last_close_)) return false;
        waiters_.emplace_back(last_close_, std::move(done));
        has_news_.notify_one();
        return true;
    }

    std::vector<Work> take_finished() {
        const std::scoped_lock lock(mutex_);
        return std::exchange(finished_, {});
    }

private:
    struct Task {
        Work work, done;
    };
    struct Queue {
        std::deque<Task> waiting;
        size_t workers = 0, busy = 0;
    };

    // False if a thread could not be made.
    bool start_workers() {
        constexpr size_t kWorkersForServer = 8;
        for (auto& [server, queue] : queues_)
            for (; queue.workers < std::min(kWorkersForServer, queue.busy + queue.waiting.size()); queue.workers++)
                if (!start_detached_thread([this, its = server] { work_for(its); })) return false;
        return true;
    }

    void work_for(uint64_t server) {
        std::unique_lock lock(mutex_);
        auto& queue = queues_.at(server);
        while (!queue.waiting.empty()) {
            auto [work, done] = std::move(queue.waiting.front());
            queue.waiting.pop_front();
            queue.busy++;
            lock.unlock();
            std::exchange(work, nullptr)();
            lock.lock();
            queue.busy--;
            if (done) finish(std::move(done));
        }
        if (--queue.workers == 0) queues_.erase(server);
    }

    void finish(Work done) {
        finished_.push_back(std::move(done));
        eventfd_write(events_, 1);
    }

    // An older one waits for a server that does not answer.
    [[nodiscard]] bool has_recent_close(uint64_t last) const {
        constexpr std::chrono::seconds kRecent{1};
        auto since = Clock::now() - kRecent;
        return std::any_of(closes_.begin(), closes_.upper_bound(last), [&](auto& each) { return each.second > since; });
    }

    void release_waiters() {
        for (; !waiters_.empty() && !has_recent_close(waiters_.front().first); waiters_.pop_front())
            finish(std::move(waiters_.front().second));
    }

    int process_ = -1, events_ = -1;  // They are in the threads' table.
    pid_t keeper_ = 0;
    std::mutex mutex_;
    std::condition_variable has_news_, urgent_is_done_;
    const Work* urgent_ = nullptr;
    std::map<uint64_t, Queue> queues_;
    std::vector<Work> finished_;
    std::map<uint64_t, Clock::time_point> closes_;
    uint64_t last_close_ = 0;
    std::deque<std::pair<uint64_t, Work>> waiters_;  // Each has the last close that it waits for.
};

FileThreads::FileThreads() : events_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)), process_(getpid()) {}

// None is ever destroyed: its threads may still wait at the exit, and a fork may have copied a held mutex.
FileThreads& FileThreads::of_this_process() {
    static FileThreads* current = nullptr;
    if (!current || current->process_ != getpid()) current = new FileThreads();
    return *current;
}

bool FileThreads::start() {
    if (pool_) return true;
    auto pool = std::make_shared<Pool>();
    auto has_begun = std::make_shared<std::promise<bool>>();
    auto answer = has_begun->get_future();
    if (!start_detached_thread([=, events = events()] { pool->keep_table(events, *has_begun); }) || !answer.get())
        return false;
    pool_ = std::move(pool);
    return true;
}

bool FileThreads::run(uint64_t server, Work work, Work done) {
    if (!start()) return false;
    pool_->run(server, std::move(work), std::move(done));
    return true;
}

bool FileThreads::run_now(const Work& work) {
    if (!start()) return false;
    pool_->run_now(work);
    return true;
}

UniqueFd FileThreads::copy_of(int fd) const { return pool_->copy_of(fd); }

UniqueFd FileThreads::path_of(int their_fd) const {
    auto link = fmt::format("/proc/self/task/{}/fd/{}", pool_->keeper(), their_fd);
    return UniqueFd(open(link.c_str(), O_PATH | O_CLOEXEC));
}

void FileThreads::close_later(uint64_t server, int their_fd, Work first, Work done) {
    if (process_ == getpid()) pool_->close_later(server, their_fd, std::move(first), std::move(done));
}

bool FileThreads::after_recent_closes(Work done) { return pool_ && pool_->after_recent_closes(std::move(done)); }

void FileThreads::finish_work() {
    eventfd_t count = 0;
    eventfd_read(events(), &count);
    if (!pool_) return;
    for (auto& done : pool_->take_finished()) std::exchange(done, nullptr)();
}

}  // namespace omx
