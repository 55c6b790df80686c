// Fields in the texts of /proc and of cgroups, whose lines are "name: value" or "name value".
#pragma once
#include <cstdint>
#include <optional>
#include <string_view>

namespace omx {

// The words behind the name, up to the end of their line. Empty if no line begins with it.
std::string_view field_in(std::string_view text, std::string_view name);
// The first of those words.
std::optional<uint64_t> field_number(std::string_view text, std::string_view name, int base = 10);

}  // namespace omx
