#include "policy/policy_file.h"

#define TOML_EXCEPTIONS 0
// toml++ asserts on some malformed input, which it reports as a syntax error if it may go on.
#undef NDEBUG
#define TOML_ASSERT(condition) static_cast<void>(0)
#include <toml++/toml.h>

#include <fmt/core.h>

namespace omx {

namespace {
std::unexpected<Error> wrong(const toml::source_region& where, std::string_view what) {
    return fail(fmt::format("line {}: {}", where.begin.line, what));
}
}  // namespace

Result<PolicyFile> PolicyFile::parse(std::string_view text) {
    if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff")) return fail("line 1: the file is UTF-16; save it as UTF-8");
    auto parsed = toml::parse(text);
    if (!parsed) return wrong(parsed.error().source(), parsed.error().description());
    PolicyFile policy;
    for (auto& [key, value] : parsed.table()) {
        if (key != "movers") return wrong(key.source(), fmt::format("there is no {}, only movers", key.str()));
        auto groups = value.as_array();
        if (!groups) return wrong(value.source(), "movers is a list of groups: [\"render\"]");
        for (auto& group : *groups) {
            auto name = group.value_exact<std::string>();
            if (!name || name->empty()) return wrong(group.source(), "a group is its name, or its number, in quotes");
            policy.movers.push_back(std::move(*name));
        }
    }
    return policy;
}

}  // namespace omx
