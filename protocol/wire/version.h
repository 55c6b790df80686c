// Which version of the protocol two ends speak (docs/protocol.md, "Versions").
#pragma once
#include <algorithm>
#include <cstdint>
#include <optional>

namespace omx {

constexpr uint32_t kProtocolVersion = 30;
constexpr uint32_t kFirstStableVersion = 30;

// Each release speaks its own version and the one before it. None: the two have no version in common.
constexpr std::optional<uint32_t> agreed_version(uint32_t theirs, uint32_t ours = kProtocolVersion) {
    auto older = std::min(theirs, ours);
    if (older < kFirstStableVersion || std::max(theirs, ours) - older > 1) return std::nullopt;
    return older;
}

}  // namespace omx
