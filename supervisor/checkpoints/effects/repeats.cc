#include "supervisor/checkpoints/effects/repeats.h"

#include <fmt/format.h>

#include <algorithm>

namespace omx {
namespace {
constexpr size_t kMostKeptNames = 256, kMostShownNames = 20;
}

void Repeats::narrow_prefix(const std::string& path) {
    if (files_.empty()) common_prefix_ = path;
    common_prefix_.erase(std::ranges::mismatch(common_prefix_, path).in1, common_prefix_.end());
}

void Repeats::add_file(std::string path) {
    narrow_prefix(path);
    if (files_.size() < kMostKeptNames) files_.insert(std::move(path));
}

void Repeats::merge(Repeats other) {
    has_progress_ |= other.has_progress_;
    if (!terminal_) terminal_ = std::move(other.terminal_);
    for (const auto& path : other.files_) add_file(path);
    if (!other.files_.empty()) narrow_prefix(other.common_prefix_);
}

std::string Repeats::warning() const {
    std::string text = has_progress_ ? "; its output since the checkpoint appears again" : "";
    size_t shown = 0;
    for (const auto& path : files_)
        if (shown < kMostShownNames) text += (shown++ ? ", " : "; it may write these files again: ") + path;
    if (shown < files_.size())
        text += fmt::format(", and {}{} more like {}*", files_.size() == kMostKeptNames ? "at least " : "",
                            files_.size() - shown, common_prefix_);
    return text;
}

}  // namespace omx
