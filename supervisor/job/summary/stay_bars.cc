#include "supervisor/job/summary/stay_bars.h"

#include <fmt/format.h>

#include <algorithm>

#include "supervisor/job/summary/svg_text.h"

namespace omx {
namespace {

constexpr double kLeastWidth = 2, kFlattestLane = 3, kTallestLane = 14, kRowHeight = 200, kRowGap = 14,
                 kLowestEdge = 1600;
constexpr size_t kMaxLanes = 200, kMaxBars = 2000;

struct Bar {
    Stay stay;
    size_t lane = 0;
    double left = 0, right = 0, middle = 0;

    [[nodiscard]] bool is_short() const { return right - left < kLeastWidth; }
    // A short bar would vanish if it were thin too.
    [[nodiscard]] bool is_thin() const { return !is_short() && stay.cpu_s < 0.05 * (stay.ended - stay.began); }
};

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

// A few short bars can be told apart. If many of them do most of the work, their widths misstate the job.
bool is_mostly_short(const std::vector<Bar>& bars) {
    constexpr size_t kFewBars = 400;
    size_t count = 0;
    double lead_s = 0;
    for (const auto& bar : bars) {
        count += bar.is_short();
        lead_s += bar.is_short() ? bar.stay.cpu_s : -bar.stay.cpu_s;
    }
    return count > kFewBars && lead_s > 0;
}

// Gives each bar the first lane that is free, and returns the number of lanes, unless they are too many.
std::optional<size_t> fill_lanes(std::vector<Bar*>& bars) {
    std::ranges::sort(bars, {}, [](const Bar* bar) { return std::pair(bar->is_thin(), bar->left); });
    std::vector<double> ends;
    for (auto* bar : bars) {
        auto free = std::ranges::find_if(ends, [&](double end) { return end <= bar->left; });
        bar->lane = static_cast<size_t>(free - ends.begin());
        if (bar->lane == kMaxLanes) return std::nullopt;
        (free == ends.end() ? ends.emplace_back() : *free) = bar->right;
    }
    return std::max<size_t>(ends.size(), 1);
}

// In the order of drawing: short bars are widened, and the busier lie on top. At one spot the busiest stands for all.
std::vector<const Bar*> visible_bars(const std::vector<Bar*>& bars) {
    std::vector<const Bar*> visible;
    std::map<std::pair<size_t, int>, const Bar*> spots;
    for (const auto* bar : bars) {
        if (!bar->is_short()) {
            visible.push_back(bar);
            continue;
        }
        auto& busiest = spots[{bar->lane, static_cast<int>(bar->left / kLeastWidth)}];
        if (!busiest || busiest->stay.cpu_s < bar->stay.cpu_s) busiest = bar;
    }
    for (const auto& [spot, bar] : spots) visible.push_back(bar);
    std::ranges::stable_sort(visible, {}, [](const Bar* bar) { return std::pair(bar->is_short(), bar->stay.cpu_s); });
    return visible;
}

std::string draw_bar(const Bar& bar, double lane_height, const TimelineFrame& frame) {
    constexpr size_t kNameWidth = 32;
    const auto& stay = bar.stay;
    double height = bar.is_thin() ? std::min(2.0, lane_height / 2) : lane_height * 0.8;
    return fmt::format(
        R"(<rect x="{:.1f}" y="{:.1f}" width="{:.1f}" height="{:.1f}" fill="{}"><title>{} ({}): {}, {} of CPU time</title></rect>)"
        "\n",
        bar.left, bar.middle - height / 2, std::max(kLeastWidth, bar.right - bar.left - 0.7), height,
        frame.colour_of(stay.program), as_xml(cut_to_width(stay.program, kNameWidth)), stay.pid.value,
        as_duration(stay.ended - stay.began), as_duration(stay.cpu_s));
}

std::string draw_cpu_time(const std::vector<Bar*>& row, double middle) {
    double cpu_s = 0;
    for (const auto* bar : row) cpu_s += bar->stay.cpu_s;
    return fmt::format(R"(<text x="{}" y="{:.1f}" font-size="10" fill="#555">CPU {}</text>)"
                       "\n",
                       TimelineFrame::kRight + 5, middle + 4, as_duration(cpu_s));
}

// The bars are in the order of their processes.
std::vector<std::string> draw_moves(const std::vector<Bar>& bars) {
    std::vector<std::string> arrows;
    for (size_t i = 1; i < bars.size(); i++) {
        const auto &from = bars[i - 1], &to = bars[i];
        if (!to.stay.follows_move || from.stay.pid != to.stay.pid || from.stay.node == to.stay.node) continue;
        arrows.push_back(
            fmt::format(R"svg(<path d="M{:.1f} {:.1f}L{:.1f} {:.1f}" stroke="#222" marker-end="url(#tip)"/>)svg"
                        "\n",
                        from.right, from.middle, to.left, to.middle));
    }
    return arrows;
}

}  // namespace

std::optional<TimelinePart> draw_stay_bars(const JobSummary& summary, const TimelineFrame& frame) {
    if (!summary.has_all_stays()) return std::nullopt;
    std::vector<Bar> bars;
    for (auto& stay : joined_stays(summary.stays())) {
        double left = frame.x_of(stay.began - summary.began()), right = frame.x_of(stay.ended - summary.began());
        bars.push_back({.stay = std::move(stay), .left = left, .right = right});
    }
    if (is_mostly_short(bars)) return std::nullopt;
    std::map<std::string, std::vector<Bar*>> rows;
    for (auto& bar : bars) rows[bar.stay.node].push_back(&bar);

    std::string svg;
    double top = TimelineFrame::kTop;
    size_t drawn = 0;
    for (const auto& machine : frame.machines()) {
        auto& row = rows[machine.node];
        auto lanes = fill_lanes(row);
        if (!lanes) return std::nullopt;
        double lane_height = std::clamp(kRowHeight / static_cast<double>(*lanes), kFlattestLane, kTallestLane);
        double height = static_cast<double>(*lanes) * lane_height + 6;
        for (auto* bar : row) bar->middle = top + 3 + lane_height * (static_cast<double>(bar->lane) + 0.5);
        auto visible = visible_bars(row);
        drawn += visible.size();
        if (drawn > kMaxBars || top + height > kLowestEdge) return std::nullopt;
        svg += frame.draw_row(top, height, machine) + draw_cpu_time(row, top + height / 2);
        for (const auto* bar : visible) svg += draw_bar(*bar, lane_height, frame);
        top += height + kRowGap;
    }
    auto arrows = draw_moves(bars);
    if (arrows.size() > kMaxBars) return std::nullopt;
    for (const auto& arrow : arrows) svg += arrow;

    double bottom = top - kRowGap;
    std::string note = "Each bar is a process. A thin bar mostly waits, and an arrow is a migration.";
    if (std::ranges::any_of(bars, &Bar::is_short)) note += " The shortest bars are widened.";
    svg += frame.draw_axis(bottom) + frame.draw_legend(bottom + 42) + TimelineFrame::draw_note(bottom + 60, note);
    return TimelinePart{std::move(svg), bottom + 60};
}

}  // namespace omx
