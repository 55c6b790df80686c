// The whole terminal, by ncurses, whose macros stay out of other files. It restores the terminal when it is destroyed.
#pragma once
#include "supervisor/cli/status/top_view.h"

namespace omx {

class Screen {
public:
    // Other keys are their characters.
    enum Key : int {
        none = -1,
        escape = 27,
        erase_left = 127,
        up = 0x1000,
        down,
        page_up,
        page_down,
        first,
        last,
        hang_up
    };

    // Null unless both standard streams are a terminal that can place its cursor.
    static std::unique_ptr<Screen> open();
    ~Screen();

    [[nodiscard]] size_t width() const;
    // Without the last line.
    [[nodiscard]] size_t height() const;
    void draw(std::span<const TopLine>, const std::string& last_line) const;
    // A resize gives `none` at once.
    [[nodiscard]] int read_key(double patience_s) const;
};

}  // namespace omx
