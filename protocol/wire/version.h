// Which version of the protocol two ends speak (docs/internals/protocol.md, "Versions").
#pragma once
#include <algorithm>
#include <cstdint>
#include <optional>

namespace omx {

constexpr uint32_t kProtocolVersion = 32;

// The optional mechanisms. Home's hello has those that it knows, and the node's those that the link uses.
enum class Feature : uint32_t {
    write_behind = 1,
    read_ahead = 2,
    local_pipes = 4,
    user_files = 8,
    large_mappings = 16,
    exports = 32,  // Home has a mount, and the node has exports.
    remote_memory = 64,
    checkpoints = 128,
    pacing = 1024,  // Release 0.4.0 always has it, and earlier ones never.
    families = 1 << 11,
    pieces = 1 << 12,
    peer_links = 1 << 14,
    compression = 1 << 15,
    containers = 1 << 19,
    open_notes = 1 << 20,
    found_files = 1 << 24,
    has_limits = 1 << 17,  // The node's hello ends with its hard limits. It is not in all().
    // Nor are these, with which a node turns a shortcut off so that its gain can be measured.
    no_pins = 1 << 21,
    no_file_snapshots = 1 << 22,
    no_container_cache = 1 << 23,
};

struct Features {
    uint32_t bits = 0;
    // Bits 8, 9, 16 and 18 mean nothing to us, but release 0.4.0 does without mechanisms if its peer lacks them.
    static constexpr Features all() { return {8191 | 7 << 14 | 7 << 18 | 1 << 24}; }
    [[nodiscard]] constexpr bool has(Feature one) const { return bits & static_cast<uint32_t>(one); }
    constexpr void add(Feature one) { bits |= static_cast<uint32_t>(one); }
    constexpr void remove(Feature one) { bits &= ~static_cast<uint32_t>(one); }
};

// Each release speaks its own version and the one before it. None: the two have no version in common.
constexpr std::optional<uint32_t> agreed_version(uint32_t theirs, uint32_t ours = kProtocolVersion) {
    auto older = std::min(theirs, ours);
    if (std::max(theirs, ours) - older > 1) return std::nullopt;
    return older;
}

}  // namespace omx
