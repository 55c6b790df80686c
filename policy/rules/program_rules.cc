#include "policy/rules/program_rules.h"

#include <fmt/ranges.h>
#include <fnmatch.h>

#include <algorithm>

namespace omx {
namespace {

uint64_t hash_of(const std::string& text) { return std::hash<std::string>()(text) | 1; }

template <class List>
void extend(List& list, const List& more) {
    for (const auto& item : more)
        if (!std::ranges::count(list, item)) list.push_back(item);
}

bool matches_program(const std::string& pattern, const ProgramName& program) {
    auto fits = [&](const std::string& text) { return fnmatch(pattern.c_str(), text.c_str(), 0) == 0; };
    // An upgrade replaces the file of a program that is running.
    auto path = program.path.substr(0, program.path.rfind(" (deleted)"));
    if (pattern.contains('/')) return fits(path);
    bool is_cut = program.name.size() == ProgramName::kMaxNameBytes;
    return fits(path.substr(path.rfind('/') + 1)) || fits(program.name) ||
           (is_cut && pattern.starts_with(program.name));
}

bool applies(const PolicySection& rule, const ProgramName& program) {
    const auto* match = rule.find("match");
    return !match ||
           std::ranges::any_of(match->words, [&](auto& pattern) { return matches_program(pattern, program); });
}

// Denials and limits add up. Of any other key the last one counts.
std::vector<const PolicySetting*> settings_for(const PolicyFile& layer, const ProgramName& program) {
    std::vector<const PolicySetting*> settings;
    for (const auto& rule : layer.programs) {
        if (!applies(rule, program)) continue;
        for (const auto& setting : rule.settings) {
            if (!setting.key.starts_with("deny-") && !setting.key.starts_with("max-"))
                std::erase_if(settings, [&](auto* earlier) { return earlier->key == setting.key; });
            if (setting.key != "match") settings.push_back(&setting);
        }
    }
    return settings;
}

void apply(const PolicySetting& setting, uint32_t uid, ProgramRules& rules) {
    const auto& key = setting.key;
    auto& placement = rules.placement;
    auto budget_id = [&] { return hash_of(fmt::format("{} {} {}", uid, key, setting.origin())); };
    if (key == "leave" && !setting.number)
        placement.stays = fmt::format("its policy keeps it at home ({})", setting.origin());
    if (key == "nodes") placement.allowed.push_back(setting.words);
    if (key == "deny-nodes") extend(placement.denied, setting.words);
    if (key == "prefer-nodes") placement.preferred = setting.words;
    if (key == "bound") placement.bound = setting.words.at(0) == "cpu" ? Bound::cpu : Bound::io;
    if (key == "memory") placement.expected_bytes = static_cast<float>(setting.number);
    if (key == "lost") rules.when_lost = when_lost_named(setting.words.at(0));
    if (key == "recover") rules.recover = recover_mode_named(setting.words.at(0));
    if (key == "wide") rules.is_wide = setting.number && rules.is_wide != false;
    if (key == "sizes-pool") rules.sizes_pool = setting.number && rules.sizes_pool != false;
    if (key == "max-processes-away") placement.budgets.push_back({.id = budget_id(), .processes = setting.number});
    if (key == "max-memory-away") placement.budgets.push_back({.id = budget_id(), .bytes = setting.number});
    if (key == "deny-paths") std::ranges::copy(setting.words, std::back_inserter(rules.confinement.paths));
    if (key == "deny-calls") {
        rules.confinement.denies_network |= std::ranges::count(setting.words, "network") > 0;
        rules.confinement.denies_exec |= std::ranges::count(setting.words, "exec") > 0;
    }
    rules.applied.push_back(&setting);
}

// Without a user, brackets or a port.
std::string host_of(std::string_view address) {
    if (address.starts_with("ssh://")) address.remove_prefix(6);
    address.remove_prefix(address.find('@') + 1);
    return std::string(address.starts_with('[') ? address.substr(1, address.find(']') - 1)
                                                : address.substr(0, address.rfind(':')));
}

}  // namespace

WhenLost when_lost_named(std::string_view word) {
    if (word == "exit") return WhenLost::exit;
    if (word == "kill") return WhenLost::kill;
    return word == "job" ? WhenLost::job : WhenLost::cancel;
}

uint64_t Confinement::fingerprint() const {
    if (paths.empty() && !denies_network && !denies_exec) return 0;
    return hash_of(fmt::format("{} {} {}", denies_network, denies_exec, fmt::join(paths, "\n")));
}

ProgramRules rules_for(const Policy& policy, const ProgramName& program, uint32_t uid) {
    ProgramRules rules;
    for (const auto* layer : policy.layers()) {
        if (const auto* setting = layer->top.find("recover")) apply(*setting, uid, rules);
        for (const auto* setting : settings_for(*layer, program)) apply(*setting, uid, rules);
        if (layer == &policy.admin) rules.forbids_checkpoints = rules.recover == RecoverMode::off;
    }
    if (!policy.mistake.empty()) rules.placement.stays = "its policy has a mistake: " + policy.mistake;
    return rules;
}

bool matches_node(const Patterns& patterns, const NodeName& node) {
    return std::ranges::any_of(patterns, [&](const std::string& pattern) {
        auto fits = [&](const std::string& text) { return fnmatch(pattern.c_str(), text.c_str(), FNM_CASEFOLD) == 0; };
        return fits(node.name) || pattern == node.address || fits(host_of(node.address));
    });
}

bool allows_node(const PlacementRules& rules, const NodeName& node) {
    return !matches_node(rules.denied, node) &&
           std::ranges::all_of(rules.allowed, [&](auto& patterns) { return matches_node(patterns, node); });
}

void merge_rules(PlacementRules& into, const PlacementRules& more) {
    if (into.stays.empty()) into.stays = more.stays;
    into.locked |= more.locked;
    into.bound = std::max(into.bound, more.bound);
    extend(into.allowed, more.allowed);
    extend(into.denied, more.denied);
    extend(into.preferred, more.preferred);
}

}  // namespace omx
