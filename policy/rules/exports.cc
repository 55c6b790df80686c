#include "policy/rules/exports.h"

#include <strings.h>

#include <algorithm>
#include <ranges>

#include "protocol/base/text.h"

namespace omx {
namespace {

std::vector<std::string> split_at(std::string_view text, char separator) {
    std::vector<std::string> parts;
    for (auto part : std::views::split(text, separator)) parts.emplace_back(part.begin(), part.end());
    return parts;
}

bool is_name(std::string_view name) {
    constexpr size_t kMaxBytes = 64;
    auto is_plain = [](unsigned char c) { return std::isalnum(c) || c == '-' || c == '_' || c == '.'; };
    return !name.empty() && name.size() <= kMaxBytes && name.front() != '.' && std::ranges::all_of(name, is_plain);
}

}  // namespace

Result<ExportRule> ExportRule::parse(std::string_view text) {
    constexpr std::string_view kAllow = "allow=";
    auto refuse = [&](std::string_view why) {
        return fail(fmt::format("export '{}': {}; write NAME=/PATH[:ro][:allow=USER@HOST,...]", printable(text), why));
    };
    auto equals = text.find('=');
    if (equals == std::string_view::npos || !is_name(text.substr(0, equals)))
        return refuse("it needs a name of up to 64 letters, digits and -_.");
    auto parts = split_at(text.substr(equals + 1), ':');
    if (parts.empty() || !parts[0].starts_with('/')) return refuse("its path must begin with /");
    ExportRule rule{std::string(text.substr(0, equals)), parts[0]};
    for (const auto& option : std::span(parts).subspan(1)) {
        if (strcasecmp(option.c_str(), "ro") == 0)
            rule.is_read_only = true;
        else if (option.size() > kAllow.size() && strncasecmp(option.c_str(), "allow=", kAllow.size()) == 0)
            std::ranges::copy(split_at(std::string_view(option).substr(kAllow.size()), ','),
                              std::back_inserter(rule.allowed));
        else if (strcasecmp(option.c_str(), "rw") != 0)
            return refuse(fmt::format("'{}' is no option", printable(option)));
    }
    return rule;
}

}  // namespace omx
