// Words and numbers in text, as people type and read them.
#pragma once
#include <charconv>
#include <cstdint>
#include <ctime>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace omx {

std::string_view stripped(std::string_view, std::string_view blanks = " \t\r\n");
// Removes the first part and its separator from `text`, and returns that part.
std::string_view take_until(std::string_view& text, char separator);
// The same for a line that ends with LF or CR LF.
std::string_view take_text_line(std::string_view& text);
// A separator at the end begins no further part.
std::vector<std::string> split(std::string_view, char separator = '\n');

// Nothing unless all of the text is one decimal number that fits.
template <class Number>
std::optional<Number> parse_number(std::string_view text) {
    Number number{};
    const auto [end, error] = std::from_chars(text.begin(), text.end(), number);
    return error == std::errc() && end == text.end() ? std::optional(number) : std::nullopt;
}

// Splits at commas and strips the blanks around each item. A comma at the end is ignored.
std::vector<std::string> split_list(std::string_view);

// 4096, 64K, 1.5G, 2 MiB or 10gb; all units are powers of 1024. Nothing for a negative or too large value.
std::optional<uint64_t> parse_size(std::string_view);

// 90s, 5m, 1.5h or 2 d, in seconds. A number without a unit is taken only if `bare_unit` gives its seconds.
std::optional<double> parse_time(const std::string&, std::optional<double> bare_unit = std::nullopt);

// The known word that `typed` is most likely a misspelling or the beginning of, or an empty one.
std::string_view closest_word(std::string_view typed, std::span<const std::string> known);
// The same as the end of a message.
std::string did_you_mean(std::string_view typed, std::span<const std::string> known);

std::string lower_case(std::string_view);
// As in "1 guest" or "2 guests".
std::string counted(uint64_t count, std::string_view noun, std::string_view plural_ending = "s");
// As strftime(3) writes it, or "?".
std::string as_local_time(std::time_t, const char* format = "%F %T");

}  // namespace omx
