#include "protocol/base/words.h"

#include <algorithm>
#include <array>
#include <cctype>
#include <cmath>
#include <cstdlib>
#include <map>

namespace omx {
namespace {

// The power of two that a unit stands for.
std::optional<unsigned> shift_of(const std::string& unit) {
    if (unit.empty() || unit == "b") return 0;
    auto prefix = std::string_view("kmgtpe").find(unit[0]);
    auto rest = unit.substr(1);
    if (prefix == std::string_view::npos || !(rest.empty() || rest == "b" || rest == "i" || rest == "ib")) return {};
    return 10 * (prefix + 1);
}

// Insertions, deletions, substitutions and swaps of neighbours count as one edit each.
size_t edit_distance(std::string_view a, std::string_view b) {
    std::vector edits(a.size() + 1, std::vector<size_t>(b.size() + 1));
    for (size_t i = 0; i <= a.size(); i++) {
        for (size_t j = 0; j <= b.size(); j++) {
            auto& here = edits[i][j];
            here = i + j;
            if (i == 0 || j == 0) continue;
            size_t substituted = edits[i - 1][j - 1] + (a[i - 1] == b[j - 1] ? 0 : 1);
            here = std::min({edits[i - 1][j] + 1, edits[i][j - 1] + 1, substituted});
            if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
                here = std::min(here, edits[i - 2][j - 2] + 1);
        }
    }
    return edits[a.size()][b.size()];
}

}  // namespace

std::string_view stripped(std::string_view text, std::string_view blanks) {
    text.remove_prefix(std::min(text.find_first_not_of(blanks), text.size()));
    return text.substr(0, text.find_last_not_of(blanks) + 1);
}

std::string_view take_until(std::string_view& text, char separator) {
    const auto part = text.substr(0, text.find(separator));
    text.remove_prefix(std::min(text.size(), part.size() + 1));
    return part;
}

std::string_view take_text_line(std::string_view& text) {
    auto line = take_until(text, '\n');
    if (line.ends_with('\r')) line.remove_suffix(1);
    return line;
}

std::vector<std::string> split(std::string_view text, char separator) {
    std::vector<std::string> parts;
    while (!text.empty()) parts.emplace_back(take_until(text, separator));
    return parts;
}

std::string counted(uint64_t count, std::string_view noun, std::string_view plural_ending) {
    return std::to_string(count).append(" ").append(noun).append(count == 1 ? "" : plural_ending);
}

std::string as_local_time(std::time_t time, const char* format) {
    std::tm parts{};
    std::array<char, 64> text{};
    return localtime_r(&time, &parts) && std::strftime(text.data(), text.size(), format, &parts) ? text.data() : "?";
}

std::string lower_case(std::string_view text) {
    std::string lower(text);
    for (char& c : lower) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    return lower;
}

std::string did_you_mean(std::string_view typed, std::span<const std::string> known) {
    auto meant = closest_word(typed, known);
    return meant.empty() ? "" : "; did you mean " + std::string(meant) + "?";
}

std::vector<std::string> split_list(std::string_view list) {
    auto items = split(stripped(list), ',');
    for (auto& item : items) item = std::string(stripped(item));
    return items;
}

std::optional<uint64_t> parse_size(std::string_view text) {
    text = stripped(text);
    auto number = text.substr(0, text.find_first_not_of("0123456789."));
    auto shift = shift_of(lower_case(stripped(text.substr(number.size()))));
    uint64_t whole = 0;
    auto [point, error] = std::from_chars(number.begin(), number.end(), whole);
    if (!shift || error != std::errc() || whole > UINT64_MAX >> *shift) return {};
    if (point == number.end()) return whole << *shift;
    double fraction = 0;
    if (*shift == 0 || std::from_chars(point, number.end(), fraction).ptr != number.end() || fraction >= 1) return {};
    return (whole << *shift) + static_cast<uint64_t>(std::ldexp(fraction, static_cast<int>(*shift)));
}

std::optional<double> parse_time(const std::string& text, std::optional<double> bare_unit) {
    const std::map<std::string, std::optional<double>> units{{"", bare_unit}, {"s", 1},    {"sec", 1},  {"m", 60},
                                                             {"min", 60},     {"h", 3600}, {"d", 86400}};
    char* rest = nullptr;
    double number = std::strtod(text.c_str(), &rest);
    auto found = units.find(lower_case(stripped(rest)));
    if (rest == text.c_str() || !std::isfinite(number) || number < 0 || found == units.end()) return {};
    return found->second.transform([number](double unit) { return number * unit; });
}

std::string_view closest_word(std::string_view typed, std::span<const std::string> known) {
    auto lower = lower_case(typed);
    auto letters = lower.size() - std::min(lower.find_first_not_of('-'), lower.size());
    std::string_view closest;
    size_t too_far = letters < 3 ? 1 : letters < 6 ? 2 : 3;
    for (const auto& word : known) {
        auto distance = edit_distance(lower, word);
        if (letters >= 3 && word.starts_with(lower)) distance = std::min<size_t>(distance, 1);
        if (distance >= too_far) continue;
        closest = word;
        too_far = distance;
    }
    return closest;
}

}  // namespace omx
