// How far omxsup goes to let a process survive the death of its node (docs/reference/recovery.md).
#pragma once
#include <array>
#include <cstdint>
#include <string_view>
#include <utility>

namespace omx {

enum class RecoverMode : uint8_t { unset, off, automatic, always, repeat };

constexpr std::array<std::string_view, 5> kRecoverModes{"", "off", "auto", "always", "repeat"};

constexpr std::string_view name(RecoverMode mode) {
    return mode <= RecoverMode::repeat ? kRecoverModes.at(std::to_underlying(mode)) : "";
}

constexpr RecoverMode recover_mode_named(std::string_view word) {
    for (size_t i = 0; i < kRecoverModes.size(); i++)
        if (kRecoverModes.at(i) == word) return static_cast<RecoverMode>(i);
    return RecoverMode::unset;
}

}  // namespace omx
