// Times of the week, as in "Mon-Fri 19:00-07:00", "Sat,Sun" or "22:00-06:00".
#pragma once
#include <optional>
#include <string_view>

namespace omx {

constexpr int kMinutesPerDay = 24 * 60;

struct Hours {
    unsigned days = 0x7f;                  // On which it begins. Bit 0 is Sunday.
    int from = 0, until = kMinutesPerDay;  // If `until` is not later, it is on the next day.

    [[nodiscard]] bool contains(int weekday, int minute) const;
};

std::optional<Hours> parse_hours(std::string_view);

}  // namespace omx
