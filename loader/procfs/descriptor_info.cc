#include "loader/procfs/descriptor_info.h"

#include <fmt/core.h>

#include <sstream>

#include "loader/os/cpu_usage.h"
#include "protocol/base/words.h"

namespace omx {

// A line is like "1: OFDLCK ADVISORY READ -1 00:2f:123 128 EOF", and in an fdinfo it has a label before that.
std::vector<ListedLock> locks_listed_in(std::string_view text) {
    std::vector<ListedLock> locks;
    while (!text.empty()) {
        auto line = take_until(text, '\n');
        if (line.starts_with("lock:")) take_until(line, '\t');
        if (line.empty() || !std::isdigit(static_cast<unsigned char>(line.front()))) continue;
        std::istringstream words{std::string(line)};
        std::string unused, access, last;
        ListedLock lock;
        if (!(words >> unused >> lock.kind >> unused >> access >> lock.owner >> lock.file >> lock.first >> last))
            continue;
        lock.is_exclusive = access == "WRITE";
        lock.last = parse_number<int64_t>(last).value_or(ListedLock::kEndOfFile);
        locks.push_back(std::move(lock));
    }
    return locks;
}

DescriptorInfo::DescriptorInfo(HomeTid tid, int number)
    : text_(read_proc_file(fmt::format("/proc/{}/fdinfo/{}", tid.value, number))) {}

DescriptorInfo::DescriptorInfo(int fd) : text_(read_proc_file(fmt::format("/proc/thread-self/fdinfo/{}", fd))) {}

int64_t DescriptorInfo::offset() const { return parse_number<int64_t>(field_in(text_, "pos")).value_or(-1); }

}  // namespace omx
