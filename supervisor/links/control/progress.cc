#include "supervisor/links/control/progress.h"

#include <fmt/core.h>
#include <sys/ioctl.h>

#include <cmath>

namespace omx {

namespace {
constexpr size_t kBar = 20, kUsualColumns = 80;
constexpr uint64_t kPageBytes = 4096;

double mebibytes(uint64_t bytes) { return static_cast<double>(bytes) / (1 << 20); }
}  // namespace

// What is said in words gives way to the numbers.
std::string Progress::line(const MovedFrame& said, Time now, size_t columns) {
    if (said.bytes == 0) return said.text.substr(0, columns - 1);
    if (!first_) first_ = Seen{now, said.bytes};
    auto numbers = fmt::format("{} pages, {:.1f} MiB", said.bytes / kPageBytes, mebibytes(said.bytes));
    bool some_left = said.bytes < expected_;
    if (some_left) numbers = fmt::format("[{:-<{}}]  {}", std::string(said.bytes * kBar / expected_, '#'), kBar, numbers);
    if (said.bytes > first_->bytes && now > first_->at) {
        auto rate = mebibytes(said.bytes - first_->bytes) / std::chrono::duration<double>(now - first_->at).count();
        numbers += fmt::format("  {:.0f} MiB/s", rate);
        auto left = some_left ? mebibytes(expected_ - said.bytes) : 0;
        auto seconds = std::lround(std::ceil(left / rate));
        if (some_left) numbers += fmt::format("  {:.0f} MiB, {}:{:02} left", left, seconds / 60, seconds % 60);
    }
    auto whole = fmt::format("{}  {}", said.text, numbers);
    return whole.size() < columns ? whole : numbers.substr(0, columns - 1);
}

bool Stall::begins(const MovedFrame& last, Progress::Time now) {
    if (last.text != text_ || last.bytes != bytes_) text_ = last.text, bytes_ = last.bytes, since_ = now, noticed_ = false;
    return now - since_ >= patience_ && !std::exchange(noticed_, true);
}

size_t columns_of(int fd) {
    winsize size{};
    return ioctl(fd, TIOCGWINSZ, &size) == 0 && size.ws_col ? size.ws_col : kUsualColumns;
}

}  // namespace omx
