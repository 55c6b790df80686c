#include "policy/rules/node_rules.h"

#include <fnmatch.h>

#include <algorithm>

#include "policy/rules/hours.h"

namespace omx {
namespace {

constexpr uint64_t kDefaultIdleS = 300;

bool is_about_uids(const std::string& users) {
    return users.find_first_not_of("0123456789*?[]!^-") == std::string::npos;
}

// A name that belongs to another uid settles it. A wildcard or an unknown name does not.
bool may_mean(const std::string& pattern, const Visitor& nameless, const UidOfName& uid_of) {
    auto at = pattern.rfind('@');
    if (at == std::string::npos || !is_listed({pattern.substr(at + 1)}, nameless)) return false;
    auto users = pattern.substr(0, at);
    if (is_about_uids(users)) return false;
    auto uid = uid_of && users.find_first_of("*?[\\") == std::string::npos ? uid_of(users) : std::nullopt;
    return !uid || std::to_string(*uid) == nameless.uid;
}

}  // namespace

bool is_listed(const std::vector<std::string>& patterns, const Visitor& visitor) {
    return std::ranges::any_of(patterns, [&](const std::string& pattern) {
        auto fits = [&](const std::string& text) { return fnmatch(pattern.c_str(), text.c_str(), FNM_CASEFOLD) == 0; };
        if (!pattern.contains('@')) return fits(visitor.host);
        return fits(visitor.uid + "@" + visitor.host) || fits(visitor.user + "@" + visitor.host);
    });
}

std::string undecided_denial(const Policy& policy, const Visitor& visitor, const UidOfName& uid_of) {
    if (visitor.uid.empty() || visitor.user != visitor.uid) return {};
    for (const auto* layer : policy.layers())
        for (const auto& pattern : layer->node.words("deny"))
            if (may_mean(pattern, visitor, uid_of)) return pattern;
    return {};
}

bool admits(const Policy& policy, const Visitor& visitor, const UidOfName& uid_of) {
    if (!undecided_denial(policy, visitor, uid_of).empty()) return false;
    return std::ranges::all_of(policy.layers(), [&](const PolicyFile* layer) {
        const auto* allowed = layer->node.find("allow");
        return (!allowed || is_listed(allowed->words, visitor)) && !is_listed(layer->node.words("deny"), visitor);
    });
}

bool may_expel(const Policy& policy, uint32_t uid, const std::string& user) {
    return std::ranges::any_of(policy.admin.node.words("expellers"), [&](const std::string& pattern) {
        return pattern == std::to_string(uid) || fnmatch(pattern.c_str(), user.c_str(), 0) == 0;
    });
}

Closure closure_by(const Policy& policy, const NodeConditions& now) {
    auto is_now = [&](const std::string& text) {
        return parse_hours(text).value_or(Hours{0}).contains(now.weekday, now.minute);
    };
    for (const auto* layer : policy.layers()) {
        const auto& node = layer->node;
        if (node.number("send-only")) return Closure::send_only;
        if (const auto* hours = node.find("hours"); hours && std::ranges::none_of(hours->words, is_now))
            return Closure::hours;
        if (node.number("not-on-battery") && now.is_on_battery) return Closure::battery;
        if (node.number("only-when-idle") &&
            now.idle_s < static_cast<double>(node.number("idle-seconds", kDefaultIdleS)))
            return Closure::in_use;
    }
    return Closure::open;
}

bool sets_node_key(const Policy& policy, std::string_view key) {
    return std::ranges::any_of(policy.layers(),
                               [&](auto* layer) { return layer->node.number(key) || !layer->node.words(key).empty(); });
}

}  // namespace omx
