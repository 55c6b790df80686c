#include "policy/rules/toml_reader.h"

#define TOML_EXCEPTIONS 0
#define TOML_ENABLE_FORMATTERS 0
#define TOML_MAX_NESTED_VALUES 8
// toml++ asserts on some malformed input, which it reports as a syntax error if it may go on.
#undef NDEBUG
#define TOML_ASSERT(condition) static_cast<void>(0)
#include <toml++/toml.h>

#include <algorithm>

#include "policy/rules/hours.h"
#include "policy/rules/keys.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

constexpr size_t kMaxRules = 256, kMaxShownBytes = 64;

std::unexpected<Error> wrong(const toml::source_region& where, std::string_view what) {
    return fail(fmt::format("line {}, column {}: {}", where.begin.line, where.begin.column, what));
}

std::unexpected<Error> wrong_value(const toml::node& value, const PolicyKey& key) {
    return wrong(value.source(), fmt::format("{0} is {1}, as in {0} = {2}", key.name, key.expected(), key.example));
}

std::string name_of(const toml::key& key) {
    auto name = lower_case(key.str().substr(0, kMaxShownBytes));
    std::ranges::replace(name, '_', '-');
    return name;
}

std::unexpected<Error> unknown_key(const toml::key& typed, PolicyTable table) {
    auto name = name_of(typed);
    if (const auto* key = find_policy_key(name))
        return wrong(typed.source(), fmt::format("{} belongs {}", name, where_is(key->table)));
    std::vector<std::string> known;
    if (table == PolicyTable::top) known = {"program", "node"};
    for (const auto& key : policy_keys())
        if (key.table == table) known.emplace_back(key.name);
    auto hint = did_you_mean(name, known);
    return wrong(typed.source(),
                 fmt::format("there is no key {}{}", name, hint.empty() ? "; `omxsup policy keys` lists them" : hint));
}

bool is_valid(const std::string& word, const PolicyKey& key) {
    if (!key.choices.empty()) return std::ranges::count(split_list(key.choices), word) > 0;
    if (key.kind == ValueKind::hours) return parse_hours(word).has_value();
    if (key.kind == ValueKind::paths)
        return (word.starts_with('/') || word.starts_with("~/") || word == "~") &&
               word.find_first_of("*?") == word.npos;
    return !word.empty();
}

Status read_word(const toml::node& value, const PolicyKey& key, PolicySetting& setting) {
    auto word = value.value_exact<std::string>().value_or("");
    if (word.size() > codec::kMaxTextBytes || printable(word, BidiControls::keep) != word)
        return wrong(value.source(),
                     fmt::format("a string has {} bytes at most, and no control characters", codec::kMaxTextBytes));
    word.erase(word.find_last_not_of(' ') + 1).erase(0, word.find_first_not_of(' '));
    if (!key.choices.empty()) word = lower_case(word);
    if (!is_valid(word, key)) return wrong_value(value, key);
    setting.words.push_back(std::move(word));
    return {};
}

std::optional<uint64_t> number_in(const toml::node& value, ValueKind kind) {
    if (kind == ValueKind::flag) return value.value_exact<bool>();
    if (auto text = value.value_exact<std::string>(); text && kind == ValueKind::size) return parse_size(*text);
    return value.value_exact<int64_t>();  // A negative one is beyond every range.
}

Status read_value(const toml::node& value, const PolicyKey& key, PolicySetting& setting) {
    if (key.kind <= ValueKind::size) {
        setting.number = number_in(value, key.kind).value_or(UINT64_MAX);
        return setting.number >= key.least && setting.number <= key.most ? Status() : wrong_value(value, key);
    }
    const auto* list = key.kind >= ValueKind::groups ? value.as_array() : nullptr;
    if (!list) return key.kind == ValueKind::groups ? wrong_value(value, key) : read_word(value, key, setting);
    for (const auto& item : *list) OMX_TRY(read_word(item, key, setting));
    return {};
}

Status read_setting(const toml::key& typed, const toml::node& value, PolicyTable table, PolicySection& section) {
    auto name = name_of(typed);
    auto keys = policy_keys();
    auto key = std::ranges::find_if(keys, [&](const auto& each) { return each.name == name && each.table == table; });
    if (key == keys.end()) return unknown_key(typed, table);
    if (const auto* other = section.find(name))
        return wrong(typed.source(), fmt::format("{} is also set in line {}", name, other->line));
    auto [line, column] = value.source().begin;
    return read_value(value, *key,
                      section.settings.emplace_back(PolicySetting{.key = name, .line = line, .column = column}));
}

Status read_section(const toml::node& value, PolicyTable table, PolicySection& section) {
    const auto* pairs = value.as_table();
    if (!pairs) return wrong(value.source(), fmt::format("write the keys {}, one on each line", where_is(table)));
    for (const auto& [key, item] : *pairs) OMX_TRY(read_setting(key, item, table, section));
    std::ranges::stable_sort(section.settings, {}, &PolicySetting::line);
    return {};
}

Status read_rules(const toml::node& value, std::vector<PolicySection>& rules) {
    const auto* list = value.as_array();
    if (!list) return read_section(value, PolicyTable::program, rules.emplace_back());
    for (const auto& rule : *list) {
        if (rules.size() >= kMaxRules)
            return wrong(rule.source(), fmt::format("a file has {} rules at most", kMaxRules));
        OMX_TRY(read_section(rule, PolicyTable::program, rules.emplace_back()));
    }
    return {};
}

// toml++ names only the character that it has met.
std::string_view hint_for_line(std::string_view text, size_t line) {
    for (; line > 1; line--) text.remove_prefix(text.find('\n') + 1);
    text = text.substr(0, text.find('\n'));
    if (text.contains("\u201c") || text.contains("\u2018")) return "; use straight quotes";
    if (text.contains("\u00a0")) return "; replace the non-breaking space";
    auto lower = lower_case(text.substr(0, text.find('#')));
    if (lower.contains("true") || lower.contains("false")) return "; write true and false in lower case";
    return lower.contains('=') && !lower.contains('"') ? "; names and sizes need quotes" : "";
}

}  // namespace

Result<PolicyFile> parse_policy(std::string_view text) {
    if (text.starts_with("\xff\xfe") || text.starts_with("\xfe\xff"))
        return fail("line 1, column 1: the file is UTF-16; save it as UTF-8");
    auto parsed = toml::parse(text);
    if (!parsed) {
        const auto& error = parsed.error();
        return wrong(error.source(),
                     fmt::format("{}{}", error.description(), hint_for_line(text, error.source().begin.line)));
    }
    PolicyFile file;
    for (const auto& [key, value] : parsed.table()) {
        auto name = name_of(key);
        if (name == "program")
            OMX_TRY(read_rules(value, file.programs));
        else if (name == "node")
            OMX_TRY(read_section(value, PolicyTable::node, file.node));
        else
            OMX_TRY(read_setting(key, value, PolicyTable::top, file.top));
    }
    // To TOML, [[Program]] and [[program]] are two lists.
    std::ranges::stable_sort(file.programs, {},
                             [](auto& rule) { return rule.settings.empty() ? 0 : rule.settings[0].line; });
    return file;
}

}  // namespace omx
