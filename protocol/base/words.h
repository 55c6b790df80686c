// Single words of a command line or a policy file, read as people type them.
#pragma once
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace omx {

// Splits at commas and strips the blanks around each item. A comma at the end is ignored.
std::vector<std::string> split_list(std::string_view);

// 4096, 64K, 1.5G, 2 MiB or 10gb; all units are powers of 1024. Nothing for a negative or too large value.
std::optional<uint64_t> parse_size(std::string_view);

// The known word that `typed` is most likely a misspelling or the beginning of, or an empty one.
std::string_view closest_word(std::string_view typed, std::span<const std::string> known);
// The same as the end of a message.
std::string did_you_mean(std::string_view typed, std::span<const std::string> known);

std::string lower_case(std::string_view);

}  // namespace omx
