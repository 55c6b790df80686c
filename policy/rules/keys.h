// The keys of a policy file. The parser and the reference page are both made from this table.
#pragma once
#include <cstdint>
#include <span>
#include <string>

namespace omx {

enum class PolicyTable : uint8_t { top, program, node };

// From `list` on, one string counts as a list of one.
enum class ValueKind : uint8_t { flag, count, size, text, choice, groups, list, choices, paths, hours };

struct PolicyKey {
    PolicyTable table;
    std::string_view name;
    ValueKind kind;
    std::string_view example, meaning;
    uint64_t least = 0, most = INT64_MAX;
    std::string_view choices;  // Separated by commas.

    // As in "a number from 0 to 19".
    [[nodiscard]] std::string expected() const;
};

std::span<const PolicyKey> policy_keys();
// Null if there is none. No two tables have a key of the same name.
const PolicyKey* find_policy_key(std::string_view name);
// As in "under [node]".
std::string_view where_is(PolicyTable);

// The text of docs/reference/policy-keys.md.
std::string policy_reference();

}  // namespace omx
