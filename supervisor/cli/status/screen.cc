#include "supervisor/cli/status/screen.h"

#define NCURSES_NOMACROS
#include <curses.h>
#include <poll.h>

#include <clocale>

namespace omx {
namespace {

constexpr short kHeadingColors = 1;

attr_t attributes_of(TopLine::Style style) {
    if (style == TopLine::Style::heading) return A_BOLD | COLOR_PAIR(kHeadingColors);
    if (style == TopLine::Style::selected) return A_REVERSE;
    return style == TopLine::Style::dim ? A_DIM : A_NORMAL;
}

void draw_line(int row, const TopLine& line) {
    attrset(static_cast<int>(attributes_of(line.style)));
    mvaddstr(row, 0, fmt::format("{0:<{1}.{1}}", line.text, COLS).c_str());
}

}  // namespace

std::unique_ptr<Screen> Screen::open() {
    std::setlocale(LC_CTYPE, "");
    if (!isatty(STDIN_FILENO) || !isatty(STDOUT_FILENO) || !newterm(nullptr, stdout, stdin)) return nullptr;
    auto screen = std::make_unique<Screen>();
    if (!tigetstr("cup")) return nullptr;
    cbreak();
    noecho();
    curs_set(0);
    keypad(stdscr, true);
    set_escdelay(50);
    if (!std::getenv("NO_COLOR") && start_color() == OK && use_default_colors() == OK)
        init_pair(kHeadingColors, COLOR_CYAN, -1);
    return screen;
}

Screen::~Screen() { endwin(); }

size_t Screen::width() const { return std::max(COLS, 1); }

size_t Screen::height() const { return std::max(LINES - 1, 1); }

void Screen::draw(std::span<const TopLine> rows, const std::string& last_line) const {
    for (int row = 0; row < LINES - 1; row++) draw_line(row, row < std::ssize(rows) ? rows[row] : TopLine());
    draw_line(LINES - 1, {last_line, TopLine::Style::heading});
    refresh();
}

int Screen::read_key(double patience_s) const {
    static const std::map<int, int> kNames{
        {KEY_UP, up},      {KEY_DOWN, down}, {KEY_PPAGE, page_up},        {KEY_NPAGE, page_down},
        {KEY_HOME, first}, {KEY_END, last},  {KEY_BACKSPACE, erase_left}, {KEY_ENTER, '\n'},
        {KEY_RESIZE, none}};
    timeout(std::max(1, static_cast<int>(std::ceil(patience_s * 1000))));
    int key = getch();
    // Under nohup no signal says so.
    if (pollfd input{STDIN_FILENO, 0, 0}; key == ERR && poll(&input, 1, 0) == 1) return hang_up;
    return kNames.contains(key) ? kNames.at(key) : key;
}

}  // namespace omx
