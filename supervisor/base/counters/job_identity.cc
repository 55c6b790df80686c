#include "supervisor/base/counters/job_identity.h"

#include <sys/random.h>

#include <algorithm>

#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

uint64_t monotonic_now_ms() { return static_cast<uint64_t>(monotonic_seconds() * 1000); }

// Machines that share a home cannot count together without waiting for it. The letter keeps an id from being a pid,
// and the digit from being a word.
std::string random_job_id(uint64_t bits) {
    constexpr std::string_view kLetters = "abcdefghjkmnpqrstuvwxyz", kDigits = "23456789",
                               kBoth = "abcdefghjkmnpqrstuvwxyz23456789";
    std::string id;
    for (auto choices : {kLetters, kDigits, kBoth, kBoth, kBoth, kBoth, kBoth}) {
        id += choices[bits % choices.size()];
        bits /= choices.size();
    }
    return id;
}

std::string shell_word(const std::string& word) {
    auto is_plain = [](unsigned char c) {
        return std::isalnum(c) || c >= 0x80 || std::string_view("@%+=:,./-_").contains(static_cast<char>(c));
    };
    if (!word.empty() && std::ranges::all_of(word, is_plain)) return word;
    if (word.contains('\'') && word.find_first_of("\"$`\\!") == std::string::npos) return '"' + word + '"';
    std::string text = "'";
    for (char c : word) text += c == '\'' ? std::string("'\\''") : std::string(1, c);
    return text + "'";
}

}  // namespace

JobIdentity JobIdentity::create(std::string name, std::string command, HomePid pid) {
    auto now = std::chrono::system_clock::now().time_since_epoch();
    auto bits = static_cast<uint64_t>(now.count()) * static_cast<uint64_t>(pid.value);
    std::ignore = getrandom(&bits, sizeof bits, GRND_NONBLOCK);
    auto started = std::chrono::duration_cast<std::chrono::milliseconds>(now).count();
    return {.id = random_job_id(bits),
            .name = std::move(name),
            .command = std::move(command),
            .pid = pid,
            .started_ms = static_cast<uint64_t>(started),
            .monotonic_ms = monotonic_now_ms()};
}

JobIdentity JobIdentity::around(const KnownProcess& process) {
    auto job = create("", command_line_at_home(process.pid), process.pid);
    auto age = process.age_ms();
    for (auto* time : {&job.started_ms, &job.monotonic_ms}) *time -= std::min(*time, age);
    return job;
}

uint64_t JobIdentity::age_ms() const { return std::max(monotonic_now_ms(), monotonic_ms) - monotonic_ms; }

std::string as_command_line(std::span<const std::string> words) {
    constexpr size_t kMostBytes = 1000;
    std::string line;
    for (const auto& word : words)
        if (line.size() <= kMostBytes) line += (line.empty() ? "" : " ") + shell_word(word.substr(0, kMostBytes + 1));
    std::ranges::replace_if(line, [](char c) { return c == '\n' || c == '\t'; }, ' ');
    if (line.size() <= kMostBytes) return printable(line);
    size_t end = kMostBytes;
    while (end > 0 && (line[end] & 0xc0) == 0x80) end--;
    return printable(line.substr(0, end)) + "...";
}

// A deputy keeps the arguments of its guest. A main thread that has exited does not show them.
std::string command_line_at_home(HomePid pid) {
    auto text = read_unless_locked(HomeTid(pid.value), "cmdline");
    for (auto tid : text.empty() ? tasks_of(pid) : std::vector<HomeTid>())
        if (text.empty() && tid.value != pid.value) text = read_unless_locked(tid, "cmdline");
    text.erase(text.find_last_not_of('\0') + 1);
    return as_command_line(split(text, '\0'));
}

}  // namespace omx
