#include "policy/files/home_paths.h"

#include <filesystem>

namespace omx {
namespace {

std::string pattern_with_home(const std::string& pattern, const std::string& resolved_home) {
    if (!pattern.starts_with("~/") || resolved_home.empty()) return pattern;
    std::string literal;
    for (char c : resolved_home) {
        if (std::string_view("*?[\\").contains(c)) literal += '\\';
        literal += c;
    }
    if (literal.ends_with('/')) literal.pop_back();
    return literal + pattern.substr(1);
}

std::string with_home_between(const std::string& word, size_t start, size_t end = std::string::npos) {
    auto path = word.substr(start, end - start);
    return std::string(word).replace(start, path.size(), with_home(path).value_or(path));
}

std::string expanded_word(const std::string& key, const std::string& word, const std::string& resolved_home) {
    constexpr std::string_view kUnix = "unix:";
    if (key == "checkpoint-directory") return with_home_between(word, 0);
    if (key == "match") return pattern_with_home(word, resolved_home);
    if (auto equals = word.find('='); key == "export" && equals != std::string::npos)
        return with_home_between(word, equals + 1, word.find(':', equals));
    return word.starts_with(kUnix) ? with_home_between(word, kUnix.size()) : word;
}

}  // namespace

Result<std::string> with_home(const std::string& path) {
    if (path != "~" && !path.starts_with("~/")) return path;
    const char* home = std::getenv("HOME");
    if (!home || home[0] != '/') return fail("$HOME is not set, so it is not known where " + path + " is");
    return home + path.substr(1);
}

std::string home_without_links() {
    auto home = with_home("~");
    std::error_code error;
    auto resolved = std::filesystem::canonical(home.value_or(""), error);
    return error ? home.value_or("") : resolved.native();
}

void expand_home_paths(PolicyFile& file, const std::string& resolved_home) {
    auto expand = [&](PolicySection& section) {
        for (auto& setting : section.settings)
            for (auto& word : setting.words) word = expanded_word(setting.key, word, resolved_home);
    };
    expand(file.top);
    expand(file.node);
    for (auto& rule : file.programs) expand(rule);
}

}  // namespace omx
