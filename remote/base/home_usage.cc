#include "remote/base/home_usage.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/times.h>

#include <algorithm>
#include <cstring>
#include <vector>

#include "protocol/base/time_units.h"

namespace omx {
namespace {

GuestAddr place_of_usage(uint32_t nr, const CallArgs& args) { return GuestAddr(args[nr == SYS_times ? 0 : 1]); }

size_t bytes_of_usage(uint32_t nr, const CallArgs& args) {
    if (nr == SYS_times) return args[0] ? sizeof(tms) : 0;
    return nr == SYS_getrusage ? sizeof(rusage) : sizeof(timespec);
}

// No field of an answer ever falls, so this orders two answers by time.
std::vector<int64_t> words_of(const Bytes& bytes) {
    std::vector<int64_t> words(bytes.size() / sizeof(int64_t));
    if (!words.empty()) std::memcpy(words.data(), bytes.data(), words.size() * sizeof(int64_t));
    return words;
}

}  // namespace

bool HomeUsage::is_question(uint32_t nr, const CallArgs& args) {
    const auto clock = static_cast<int32_t>(args[0]);
    const bool is_own_clock = clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    return nr == SYS_getrusage || nr == SYS_times || (nr == SYS_clock_gettime && is_own_clock);
}

HomeUsage::Question HomeUsage::question_of(HomeTid tid, uint32_t nr, const CallArgs& args) {
    if (nr == SYS_times) return {.nr = nr, .subject = args[0] != 0};
    const auto subject = static_cast<int32_t>(args[0]);
    const bool is_of_thread = subject == (nr == SYS_getrusage ? RUSAGE_THREAD : CLOCK_THREAD_CPUTIME_ID);
    return {nr, subject, is_of_thread ? tid : HomeTid()};
}

void HomeUsage::remember(HomeTid tid, uint32_t nr, const CallArgs& args, int64_t result, Clock::time_point asked,
                         GuestMemory& memory) {
    if (!is_question(nr, args)) return;
    Bytes bytes(bytes_of_usage(nr, args));
    if (!bytes.empty() && memory.read(place_of_usage(nr, args), bytes) != bytes.size()) return;
    // The replies to two threads may cross, and the later answer must stay.
    auto& answer = answers_[question_of(tid, nr, args)];
    if (words_of(bytes) >= words_of(answer.bytes)) answer.bytes = std::move(bytes);
    answer.result = result;
    answer.given = Clock::now();
    answer.asked = std::max(answer.asked, asked);
}

std::optional<int64_t> HomeUsage::repeat(HomeTid tid, uint32_t nr, const CallArgs& args, GuestMemory& memory) {
    const auto found = answers_.find(question_of(tid, nr, args));
    // Another thread's wait may have ended after home gave the answer.
    if (found == answers_.end() || found->second.asked <= outdated_) return std::nullopt;
    const auto& [bytes, result, given, asked] = found->second;
    const auto age = Clock::now() - given;
    // The ticks of the two machines drift apart.
    if (nr == SYS_times && age > std::chrono::seconds(1)) return std::nullopt;
    if (!bytes.empty() && memory.write(place_of_usage(nr, args), bytes) != bytes.size()) return std::nullopt;
    return nr == SYS_times ? steady_ticks(result + age / std::chrono::microseconds(us_per_tick())) : result;
}

void HomeUsage::outdate() {
    answers_.clear();
    outdated_ = Clock::now();
}

int64_t HomeUsage::steady_ticks(int64_t ticks) {
    last_ticks_ = std::max(last_ticks_, ticks);
    return last_ticks_;
}

}  // namespace omx
