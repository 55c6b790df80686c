#include "loader/os/task_stat.h"
#include "loader/os/process_locks.h"
#include "loader/os/text_scan.h"
#include <fmt/core.h>

namespace omx {

TaskStat::TaskStat(HomePid pid, HomeTid thread) {
    text_ = read_unless_locked(HomeTid(pid.value), thread.value ? fmt::format("task/{}/stat", thread.value) : "stat");
}

std::optional<uint64_t> TaskStat::number(int field) const {
    constexpr int kName = 2;
    auto name_end = text_.rfind(')');
    if (name_end == text_.npos) return std::nullopt;
    TextScan scan(std::string_view(text_).substr(name_end + 1));
    for (int at = kName + 1; scan.skip(' '); at++, scan.word())
        if (uint64_t value = 0; at == field) return scan.decimal(value) ? std::optional(value) : std::nullopt;
    return std::nullopt;
}

}  // namespace omx
