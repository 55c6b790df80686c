// What home has last answered when a process asked for its own usage. Home's part grows only while it makes calls for
// the process, and that of its children only by a wait. So an answer holds until the reply to any other call.
#pragma once
#include <chrono>
#include <map>
#include <optional>

#include "protocol/base/types.h"
#include "protocol/syscalls/marshal.h"

namespace omx {

class HomeUsage {
public:
    using Clock = std::chrono::steady_clock;

    static bool is_question(uint32_t nr, const CallArgs&);
    // Home's answer is in the guest's memory, without the node's part.
    void remember(HomeTid, uint32_t nr, const CallArgs&, int64_t result, Clock::time_point asked, GuestMemory&);
    // Puts that answer there again, and gives the call's result. Nothing if home has to be asked.
    std::optional<int64_t> repeat(HomeTid, uint32_t nr, const CallArgs&, GuestMemory&);
    void outdate();
    // For each result of times, which must not go back when home's count replaces ours.
    int64_t steady_ticks(int64_t ticks);

private:
    struct Question {
        uint32_t nr = 0;
        int32_t subject = 0;
        HomeTid thread;
        auto operator<=>(const Question&) const = default;
    };
    struct Answer {
        Bytes bytes;
        int64_t result = 0;
        Clock::time_point given, asked;
    };
    static Question question_of(HomeTid, uint32_t nr, const CallArgs&);

    std::map<Question, Answer> answers_;
    Clock::time_point outdated_;
    int64_t last_ticks_ = INT64_MIN;
};

}  // namespace omx
