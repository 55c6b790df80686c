#include "loader/os/process_locks.h"

#include <fmt/core.h>
#include <sys/ptrace.h>
#include <unistd.h>

#include <atomic>
#include <csignal>
#include <filesystem>
#include <future>
#include <map>

#include "loader/os/cpu_usage.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/task_status.h"
#include "protocol/base/detached_thread.h"

namespace omx {
namespace {

struct LockedQuestion {
    std::promise<std::string> promise;
    std::future<std::string> answer = promise.get_future();
    std::atomic<pid_t> asker{0};

    [[nodiscard]] bool is_answered_in(std::chrono::milliseconds time) const {
        return answer.wait_for(time) == std::future_status::ready;
    }
};

struct GivenUpQuestions {
    std::map<HomeTid, std::shared_ptr<LockedQuestion>> waiting;
    uint64_t count = 0;
};

GivenUpQuestions& given_up() {
    static GivenUpQuestions all;
    return all;
}

bool is_in_our_ptrace_stop(HomeTid tid) {
    unsigned long unused = 0;
    return ptrace(PTRACE_GETEVENTMSG, tid.value, nullptr, &unused) == 0;
}

// A thread that only waits for a CPU is not stuck.
bool await_answer(const LockedQuestion& question) {
    constexpr std::chrono::milliseconds kLookEvery{10};
    for (int asleep = 0; asleep < 3;) {
        if (question.is_answered_in(kLookEvery)) return true;
        pid_t asker = question.asker;
        asleep = asker && TaskStatus(HomeTid(asker)).state() != 'R' ? asleep + 1 : 0;
    }
    return question.is_answered_in({});
}

}  // namespace

std::optional<std::string> ask_unless_locked(HomeTid about, std::function<std::string()> ask) {
    return !has_seen_file_servers() || is_in_our_ptrace_stop(about) ? ask() : ask_on_thread(about, std::move(ask));
}

std::optional<std::string> ask_on_thread(HomeTid about, std::function<std::string()> ask) {
    auto& [waiting, count] = given_up();
    // After a fork the threads are gone.
    std::erase_if(waiting, [](const auto& each) {
        return each.second->is_answered_in({}) || tgkill(getpid(), each.second->asker, 0) < 0;
    });
    if (waiting.contains(about)) return count++, std::nullopt;
    auto question = std::make_shared<LockedQuestion>();
    auto work = [question, ask = std::move(ask)] {
        question->asker = gettid();
        question->promise.set_value(ask());
    };
    if (!start_detached_thread(std::move(work))) return count++, std::nullopt;
    if (await_answer(*question)) return question->answer.get();
    waiting[about] = std::move(question);
    return count++, std::nullopt;
}

std::string read_unless_locked(HomeTid tid, const std::string& name) {
    auto read = [path = fmt::format("/proc/{}/{}", tid.value, name)] { return read_proc_file(path); };
    return ask_unless_locked(tid, std::move(read)).value_or("");
}

std::string read_link_unless_locked(HomeTid tid, const std::string& name) {
    auto read = [path = fmt::format("/proc/{}/{}", tid.value, name)] {
        std::error_code gone;
        return std::filesystem::read_symlink(path, gone).string();
    };
    return ask_unless_locked(tid, std::move(read)).value_or("");
}

uint64_t unanswered_questions() { return given_up().count; }

}  // namespace omx
