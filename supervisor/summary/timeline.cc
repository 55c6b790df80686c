#include "supervisor/summary/timeline.h"

#include <fmt/format.h>

#include <algorithm>

namespace omx {
namespace {

constexpr double kPictureWidth = 960, kPlotLeft = 110, kPlotWidth = 830, kPlotTop = 76, kRowGap = 14;
// These stay apart for readers who cannot tell red from green.
constexpr std::array kColours{"#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00"};
constexpr const char* kOtherColour = "#8c8c8c";

struct Bar {
    Stay stay;
    size_t lane = 0;
    double left = 0, right = 0, middle = 0;
};

// XML 1.0 allows few bytes that are not valid UTF-8, so all but ASCII is replaced.
std::string as_xml(std::string_view text, size_t most = 200) {
    std::string escaped;
    for (char c : text.substr(0, most)) {
        if (c == '<' || c == '>' || c == '&' || c == '"')
            escaped += fmt::format("&#{};", int{c});
        else
            escaped += c >= ' ' && c <= '~' ? c : '?';
    }
    return text.size() > most ? escaped + "..." : escaped;
}

double busy_share(const Stay& stay) { return std::min(1.0, stay.cpu_s / std::max(stay.ended - stay.began, 1e-6)); }

bool mostly_waits(const Stay& stay) { return busy_share(stay) < 0.05; }

// A handover between supervisors cuts a stay in two.
std::vector<Stay> joined_stays(std::vector<Stay> stays) {
    std::ranges::sort(stays, {}, [](const Stay& stay) { return std::pair(stay.pid, stay.began); });
    std::vector<Stay> joined;
    for (auto& stay : stays) {
        auto* last = joined.empty() ? nullptr : &joined.back();
        if (last && last->pid == stay.pid && last->node == stay.node && last->program == stay.program &&
            stay.began - last->ended < 0.1)
            last->ended = stay.ended, last->cpu_s += stay.cpu_s;
        else
            joined.push_back(std::move(stay));
    }
    return joined;
}

// Gives each bar the first lane that is free, and returns the number of lanes. Those that wait come last.
size_t fill_lanes(std::vector<Bar*>& bars) {
    std::ranges::sort(bars, {}, [](const Bar* bar) { return std::pair(mostly_waits(bar->stay), bar->left); });
    std::vector<double> ends;
    for (auto* bar : bars) {
        auto free = std::ranges::find_if(ends, [&](double end) { return end <= bar->left + 0.5; });
        bar->lane = static_cast<size_t>(free - ends.begin());
        (free == ends.end() ? ends.emplace_back() : *free) = bar->right;
    }
    return std::max<size_t>(ends.size(), 1);
}

std::vector<std::string> busiest_programs(const std::vector<Bar>& bars) {
    std::map<std::string, double> cpu_s;
    for (const auto& bar : bars) cpu_s[bar.stay.program] += bar.stay.cpu_s;
    std::vector<std::string> names;
    names.reserve(cpu_s.size());
    for (const auto& [name, used] : cpu_s) names.push_back(name);
    std::ranges::stable_sort(names, std::greater(), [&](auto& name) { return cpu_s[name]; });
    names.resize(std::min(names.size(), kColours.size()));
    return names;
}

std::string draw_bar(const Bar& bar, double lane_height, const std::vector<std::string>& programs) {
    const auto& stay = bar.stay;
    auto rank = static_cast<size_t>(std::ranges::find(programs, stay.program) - programs.begin());
    double height = mostly_waits(stay) ? std::min(2.0, lane_height / 2) : lane_height * 0.8;
    return fmt::format(
        R"(<rect x="{:.1f}" y="{:.1f}" width="{:.1f}" height="{:.1f}" fill="{}"><title>{} ({}): {}, {} of CPU time</title></rect>)"
        "\n",
        bar.left, bar.middle - height / 2, std::max(0.5, bar.right - bar.left - 0.7), height,
        rank < programs.size() ? kColours.at(rank) : kOtherColour, as_xml(stay.program), stay.pid.value,
        as_duration(stay.ended - stay.began), as_duration(stay.cpu_s));
}

// The bars are in the order of their processes.
std::string draw_moves(const std::vector<Bar>& bars) {
    std::string text;
    for (size_t i = 1; i < bars.size(); i++) {
        const auto &from = bars[i - 1], &to = bars[i];
        if (!to.stay.follows_move || from.stay.pid != to.stay.pid || from.stay.node == to.stay.node) continue;
        text += fmt::format(R"svg(<path d="M{:.1f} {:.1f}L{:.1f} {:.1f}" stroke="#222" marker-end="url(#tip)"/>)svg"
                            "\n",
                            from.right, from.middle, to.left, to.middle);
    }
    return text;
}

std::string draw_axis(double elapsed_s, double bottom) {
    constexpr double kMaxTicks = 10;
    double step = std::pow(10, std::floor(std::log10(elapsed_s / kMaxTicks)));
    for (double factor : {2.0, 2.5, 2.0})
        if (elapsed_s / step > kMaxTicks) step *= factor;
    std::string text;
    for (int tick = 0; tick * step <= elapsed_s; tick++) {
        double x = kPlotLeft + kPlotWidth * tick * step / elapsed_s;
        text += fmt::format(
            R"(<path d="M{0:.1f} {1}v4" stroke="#666"/><text x="{0:.1f}" y="{2}" text-anchor="middle">{3:g} s</text>)"
            "\n",
            x, bottom, bottom + 17, tick * step);
    }
    return text;
}

std::string draw_legend(const std::vector<std::string>& programs, double y) {
    constexpr size_t kNameLetters = 12;
    constexpr double kEntryWidth = 108;
    std::string text;
    double x = kPlotLeft;
    for (size_t i = 0; i < programs.size(); i++, x += kEntryWidth)
        text += fmt::format(R"(<rect x="{}" y="{}" width="10" height="10" fill="{}"/><text x="{}" y="{}">{}</text>)"
                            "\n",
                            x, y - 9, kColours.at(i), x + 14, y, as_xml(programs[i], kNameLetters));
    return text + fmt::format(R"(<text x="{}" y="{}" text-anchor="end" fill="#666">thin: waits; arrow: migrates</text>)"
                              "\n",
                              kPlotLeft + kPlotWidth, y);
}

}  // namespace

std::string timeline_svg(const JobSummary& summary, std::string_view command, double now) {
    constexpr double kTallestLane = 14, kTallestRow = 200, kVisibleWidth = 0.6;
    double elapsed_s = std::max(now - summary.began(), 1e-3);
    auto x_of = [&](double time) { return kPlotLeft + kPlotWidth * std::max(0.0, time - summary.began()) / elapsed_s; };
    std::vector<Bar> bars;
    for (auto& stay : joined_stays(summary.stays()))
        if (double left = x_of(stay.began), right = x_of(stay.ended); right - left >= kVisibleWidth)
            bars.push_back({.stay = std::move(stay), .left = left, .right = right});
    auto programs = busiest_programs(bars);
    std::map<std::string, std::vector<Bar*>> rows{{"", {}}};
    for (auto& bar : bars) rows[bar.stay.node].push_back(&bar);

    std::string body;
    double top = kPlotTop;
    for (auto& [node, its] : rows) {
        auto lanes = static_cast<double>(fill_lanes(its));
        double lane_height = std::min(kTallestLane, kTallestRow / lanes), height = lanes * lane_height + 6;
        body += fmt::format(
            R"(<rect x="{}" y="{:.1f}" width="{}" height="{:.1f}" fill="#f2f2f2"/><text x="{}" y="{:.1f}" text-anchor="end" font-weight="bold">{}</text>)"
            "\n",
            kPlotLeft, top, kPlotWidth, height, kPlotLeft - 8, top + height / 2 + 4,
            node.empty() ? "home" : as_xml(node, 12));
        for (auto* bar : its) {
            bar->middle = top + 3 + lane_height * (static_cast<double>(bar->lane) + 0.5);
            body += draw_bar(*bar, lane_height, programs);
        }
        top += height + kRowGap;
    }
    double bottom = std::round(top - kRowGap);
    auto lines = summary.lines(now);
    return fmt::format(
        R"(<svg xmlns="http://www.w3.org/2000/svg" width="{0}" height="{1}" viewBox="0 0 {0} {1}" font-family="sans-serif" font-size="12" fill="#222">
<marker id="tip" viewBox="0 0 6 6" refX="5" refY="3" markerWidth="6" markerHeight="6" orient="auto"><path d="M0 0L6 3L0 6z"/></marker>
<rect width="{0}" height="{1}" fill="white"/>
<text x="{2}" y="26" font-size="15" font-weight="bold">{3}</text>
<text x="{2}" y="46">{4}</text><text x="{2}" y="62">{5}</text>
{6}{7}{8}{9}</svg>
)",
        kPictureWidth, bottom + 56, kPlotLeft, as_xml(command, 90), as_xml(lines.at(0)), as_xml(lines.at(1), 130), body,
        draw_moves(bars), draw_axis(elapsed_s, bottom), draw_legend(programs, bottom + 42));
}

}  // namespace omx
