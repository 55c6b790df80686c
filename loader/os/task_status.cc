#include "loader/os/task_status.h"
#include "loader/os/text_scan.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include <algorithm>
#include <charconv>
#include <fcntl.h>
#include <filesystem>
#include <unistd.h>

namespace omx {

// By read(2): a stream would cost as much again, and a signal waits for it.
TaskStatus::TaskStatus(HomeTid tid) {
    UniqueFd file(open(fmt::format("/proc/{}/status", tid.value).c_str(), O_RDONLY | O_CLOEXEC));
    char piece[4096];                                               // groups may be many
    for (ssize_t n; file && (n = read(file.get(), piece, sizeof piece)) > 0;)
        text_.append(piece, static_cast<size_t>(n));
}

// A process's name, the first field, has no line's end in it: the kernel writes it as \n.
std::string_view TaskStatus::behind(std::string_view field) const {
    std::string_view text = text_;
    for (size_t at = text.find(field); at != text.npos; at = text.find(field, at + 1)) {
        bool whole = (at == 0 || text[at - 1] == '\n') && text.substr(at + field.size()).starts_with(":\t");
        if (whole) return text.substr(at + field.size() + 2);
    }
    return {};
}

std::optional<uint64_t> TaskStatus::value(std::string_view field, int base) const {
    auto text = behind(field);
    text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));            // sizes are aligned
    uint64_t v = 0;
    if (std::from_chars(text.data(), text.data() + text.size(), v, base).ec != std::errc()) return std::nullopt;
    return v;
}

std::vector<pid_t> TaskStatus::ids() const {
    std::vector<pid_t> all;
    TextScan line(behind("NSpid"));
    for (pid_t id = 0; (all.empty() || line.skip('\t')) && line.decimal(id);) all.push_back(id);
    return all;
}

std::string_view TaskStatus::name() const {
    auto text = behind("Name");
    return text.substr(0, text.find('\n'));
}

char TaskStatus::state() const {
    auto text = behind("State");
    return text.empty() ? 0 : text.front();
}

bool TaskStatus::has_filter_of_its_own() const {
    static const TaskStatus ours{HomePid(getpid())};
    auto filters = [](const TaskStatus& s) { return std::pair(s.number("Seccomp").value_or(0), s.number("Seccomp_filters")); };
    return filters(*this).first != 0 && filters(*this) != filters(ours);
}

bool TaskStatus::has_ended() const { return state() == 0 || state() == 'Z' || state() == 'X'; }

std::vector<HomePid> all_processes() {
    std::vector<HomePid> all;
    std::error_code gone;
    for (auto& entry : std::filesystem::directory_iterator("/proc", gone))
        if (auto pid = atoi(entry.path().filename().c_str()); pid > 0) all.emplace_back(pid);
    return all;
}

std::vector<HomeTid> tasks_of(HomePid pid) {
    std::vector<HomeTid> tids;
    std::error_code gone;
    for (auto& entry : std::filesystem::directory_iterator(fmt::format("/proc/{}/task", pid.value), gone))
        tids.emplace_back(atoi(entry.path().filename().c_str()));
    return tids;
}

bool has_kernels_threads(HomePid pid) {
    return std::ranges::any_of(tasks_of(pid), [](HomeTid tid) {
        TaskStatus status(tid);
        return status.name().starts_with("iou-sqp-") || status.name().starts_with("iou-wrk-");
    });
}

}  // namespace omx
