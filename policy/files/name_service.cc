#include "policy/files/name_service.h"

#include <poll.h>
#include <sys/wait.h>

#include <array>
#include <chrono>
#include <csignal>
#include <map>
#include <optional>

#include "protocol/base/child_process.h"
#include "protocol/base/waiting.h"

namespace omx {
namespace {

using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

constexpr auto kPatience = 2s, kEntryHoldsFor = 60s, kAbsenceHoldsFor = 10s;
constexpr size_t kMaxRemembered = 1024;

// Nothing if time runs out. The name and the id come first, so the rest of a long line is not read.
std::optional<std::string> read_entry(int input) {
    auto deadline = Clock::now() + kPatience;
    std::array<char, 4096> text{};
    for (size_t have = 0;;) {
        if (!await_events(input, POLLIN, deadline)) return std::nullopt;
        auto got = read(input, text.data() + have, text.size() - have);
        if (got <= 0) return std::string();
        std::string_view all(text.data(), have += static_cast<size_t>(got));
        if (all.contains('\n') || have == text.size()) return std::string(all.substr(0, all.find('\n')));
    }
}

std::optional<std::string> run_getent(const std::string& database, const std::string& key) {
    auto pipe = make_pipe();
    if (!pipe) return std::nullopt;
    // Neither $PATH nor any other variable has a say in who somebody is.
    std::array<char*, 1> environment{};
    auto child = spawn({.words = {"/usr/bin/getent", "--", database, key},
                        .descriptors = {SpawnRequest::kNull, pipe->writer.get(), SpawnRequest::kNull},
                        .closes_other_descriptors = true,
                        .environment = environment.data()});
    if (!child) return std::nullopt;
    pipe->writer.reset();
    auto entry = read_entry(pipe->reader.get());
    // Where SIGCHLD is ignored, a child that has exited no longer holds its pid.
    if (waitpid(*child, nullptr, WNOHANG) != 0) return entry;
    kill(*child, SIGKILL);
    reap_child(*child);
    return entry;
}

}  // namespace

std::string look_up_account(const std::string& database, const std::string& key) {
    struct Answer {
        std::string entry;
        Clock::time_point until;
    };
    static std::map<std::pair<std::string, std::string>, Answer> answers;
    // The caller may be an event loop, which a service that hangs must not hold up at every question.
    static Clock::time_point silent_until;
    if (answers.size() >= kMaxRemembered) answers.clear();
    auto& answer = answers[{database, key}];
    if (Clock::now() < std::max(answer.until, silent_until)) return answer.entry;
    auto entry = run_getent(database, key);
    if (entry)
        answer = {*entry, Clock::now() + (entry->empty() ? kAbsenceHoldsFor : kEntryHoldsFor)};
    else
        silent_until = Clock::now() + kAbsenceHoldsFor;
    return answer.entry;
}

}  // namespace omx
