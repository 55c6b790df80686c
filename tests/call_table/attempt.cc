#include "tests/call_table/attempt.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <thread>

namespace omx::test {
namespace {

constexpr size_t kMarginBytes = 64;
constexpr uint64_t kUnmappedAddress = 8;

// The first descriptor, path or pid becomes one that does not exist. Failing that, a number or a pointer is spoilt.
void make_wrong(long nr, CallArgs& args) {
    const auto& described = form_of(row_of(static_cast<uint64_t>(nr)), args).args();
    const auto replace = [&](auto is_of_kind, uint64_t value) {
        const auto found = std::ranges::find_if(described, is_of_kind);
        if (found == described.end()) return false;
        args.at(static_cast<size_t>(found - described.begin())) = value;
        return true;
    };
    const auto is_number = [](const Arg& arg) {
        return arg.show == Show::signed32 || arg.show == Show::unsigned32 || arg.show == Show::domain ||
               arg.show == Show::signo;
    };
    if (replace([](const Arg& arg) { return arg.show == Show::fd; }, 999)) return;
    if (replace([](const Arg& arg) { return arg.shape == Shape::text; }, std::bit_cast<uint64_t>(kMissingPath))) return;
    if (replace([](const Arg& arg) { return arg.show == Show::pid; }, 0x3fffffff)) return;
    if (replace(is_number, UINT64_MAX)) return;
    replace(&Arg::has_memory, kUnmappedAddress);
}

// Lets another thread see in which call the thread that has made it is blocked.
class CallWatch {
public:
    // Of a guest, `syscall` shows the call on the node, and `wchan` shows whether the deputy is still idle.
    [[nodiscard]] bool is_blocked_in(long nr) const {
        if (!text_of(syscall_).starts_with(fmt::format("{} ", nr))) return false;
        const auto function = text_of(wchan_);
        return function != "0" && !function.contains("futex");
    }

private:
    static std::string text_of(int fd) {
        std::array<char, 128> text{};
        std::ignore = pread(fd, text.data(), text.size() - 1, 0);
        return text.data();
    }

    int syscall_ = open("/proc/thread-self/syscall", O_RDONLY);
    int wchan_ = open("/proc/thread-self/wchan", O_RDONLY);
};

}  // namespace

Attempt::~Attempt() {
    for (const auto& step : clean_ups_) step();
    close_range(STDERR_FILENO + 1, ~0U, 0);
}

void* Attempt::allocate(size_t bytes, BufferUse use) {
    auto& buffer = buffers_.emplace_back();
    buffer.now.assign(bytes + 2 * kMarginBytes, pattern_);
    buffer.use = use;
    return &buffer.now[kMarginBytes];
}

void Attempt::waits_for(std::function<void()> event) {
    event_ = std::move(event);
    findings_.waits = true;
}

void Attempt::call_with(CallArgs args) {
    findings_.variant = form_of(row_of(static_cast<uint64_t>(nr_)), args).variant;
    if (scenario_ == Scenario::error) make_wrong(nr_, args);
    for (auto& buffer : buffers_) buffer.before = buffer.now;
    const bool has_thread = scenario_ == Scenario::disturbed || scenario_ == Scenario::interrupted;
    if (event_ && !has_thread) event_();
    findings_.results.push_back(has_thread ? make_beside_thread(args) : make(args));
    record_writes();
}

int64_t Attempt::make(const CallArgs& args) const {
    const long result = syscall(nr_, args[0], args[1], args[2], args[3], args[4], args[5]);
    return result == -1 ? -errno : result;
}

int64_t Attempt::make_beside_thread(const CallArgs& args) {
    const CallWatch watch;
    const pthread_t caller = pthread_self();
    std::atomic<bool> is_over = false;
    const std::jthread other([&] {
        while (!watch.is_blocked_in(nr_)) {
            if (is_over) return;
            std::this_thread::yield();
        }
        overwrite_buffers();
        if (scenario_ == Scenario::disturbed)
            event_();
        else
            pthread_kill(caller, SIGUSR1);
    });
    const auto result = make(args);
    is_over = true;
    return result;
}

void Attempt::overwrite_buffers() {
    for (auto& buffer : buffers_) {
        if (buffer.use == BufferUse::read_late) continue;
        std::ranges::fill(buffer.now, static_cast<uint8_t>(pattern_ ^ 0x18));
        buffer.before = buffer.now;
        buffer.use = BufferUse::plain;
    }
}

void Attempt::record_writes() {
    for (size_t index = 0; index < buffers_.size(); ++index) {
        const auto& [now, before, use] = buffers_[index];
        for (size_t at = 0; at < now.size(); ++at) {
            if (now[at] == before[at]) continue;
            const bool is_inside = at >= kMarginBytes && at < now.size() - kMarginBytes;
            const auto offset = static_cast<ptrdiff_t>(at - kMarginBytes);
            findings_.written[index][use == BufferUse::countdown && is_inside ? 0 : offset] = now[at];
        }
    }
}

}  // namespace omx::test
