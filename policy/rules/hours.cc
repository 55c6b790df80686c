#include "policy/rules/hours.h"

#include <array>
#include <charconv>

#include "protocol/base/words.h"

namespace omx {
namespace {

constexpr int kWeek = 7, kInvalid = -1;

int day_of(std::string_view name) {
    constexpr std::array<std::string_view, kWeek> kDays{"sunday",   "monday", "tuesday", "wednesday",
                                                        "thursday", "friday", "saturday"};
    for (int day = 0; day < kWeek; day++)
        if (name.size() >= 3 && kDays[day].starts_with(name)) return day;
    return kInvalid;
}

int number_of(std::string_view digits) {
    int number = kInvalid;
    return digits.size() <= 2 && std::from_chars(digits.begin(), digits.end(), number).ptr == digits.end() ? number
                                                                                                           : kInvalid;
}

int minute_of(std::string_view time) {
    auto colon = time.find(':');
    int hour = number_of(time.substr(0, colon)), minute = colon == time.npos ? 0 : number_of(time.substr(colon + 1));
    return hour < 0 || minute < 0 || minute > 59 || hour * 60 + minute > kMinutesPerDay ? kInvalid : hour * 60 + minute;
}

// Without a dash, both ends are the same.
std::pair<int, int> range_of(std::string_view text, int (*read)(std::string_view)) {
    auto dash = text.find('-');
    return {read(text.substr(0, dash)), read(text.substr(dash + 1))};
}

}  // namespace

bool Hours::contains(int weekday, int minute) const {
    bool begins_today = (days >> weekday & 1) && minute >= from;
    if (from < until) return begins_today && minute < until;
    return begins_today || ((days >> (weekday + kWeek - 1) % kWeek & 1) && minute < until);
}

std::optional<Hours> parse_hours(std::string_view given) {
    auto text = lower_case(given);
    std::erase(text, ' ');
    auto days = text.substr(0, text.find_first_of("0123456789")), times = text.substr(days.size());
    Hours hours;
    if (!days.empty()) hours.days = 0;
    for (const auto& range : split_list(days)) {
        auto [day, last] = range_of(range, day_of);
        if (day == kInvalid || last == kInvalid) return std::nullopt;
        for (hours.days |= 1U << last; day != last; day = (day + 1) % kWeek) hours.days |= 1U << day;
    }
    if (times.empty()) return days.empty() ? std::nullopt : std::optional(hours);
    auto [from, until] = range_of(times, minute_of);
    if (from == kInvalid || until == kInvalid || !times.contains('-')) return std::nullopt;
    return Hours{hours.days, from, until};
}

}  // namespace omx
