// How far omxsup goes to let a process survive the death of its node (docs/recovery.md).
#pragma once
#include <array>
#include <cstdint>
#include <string_view>
#include <utility>

namespace omx {

enum class RecoverMode : uint8_t { unset, off, automatic, always };

constexpr std::array<std::string_view, 4> kRecoverModes{"", "off", "auto", "always"};

constexpr std::string_view name(RecoverMode mode) {
    return mode <= RecoverMode::always ? kRecoverModes.at(std::to_underlying(mode)) : "";
}

constexpr RecoverMode recover_mode_named(std::string_view word) {
    for (size_t i = 0; i < kRecoverModes.size(); i++)
        if (kRecoverModes.at(i) == word) return static_cast<RecoverMode>(i);
    return RecoverMode::unset;
}

}  // namespace omx
