#include "supervisor/job/summary/timeline_frame.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <cstring>

#include "supervisor/job/summary/host_labels.h"
#include "supervisor/job/summary/svg_text.h"

namespace omx {
namespace {

// These stay apart for readers who cannot tell red from green.
constexpr std::array kColours{"#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00"};
constexpr double kLetterWidth = 7.2, kBoldLetterWidth = 8.4, kMinuteS = 60, kHourS = 3600;

// Each interval has one vote, so that a linker that runs alone for minutes counts beside hours of compilers.
std::vector<std::string> prominent_programs_first(const CpuHistory& history) {
    CpuHistory::Series total{};
    for (const auto& [node, series] : history.by_node())
        std::ranges::transform(total, series, total.begin(), std::plus());
    std::vector<std::string> names;
    std::map<std::string, double> votes;
    for (const auto& [name, series] : history.by_program()) {
        names.push_back(name);
        for (size_t i = 0; i < series.size(); i++) votes[name] += series[i] / std::max(total[i], history.interval_s());
    }
    std::ranges::stable_sort(names, std::greater(), [&](auto& name) { return votes[name]; });
    return names;
}

double tick_step(double elapsed_s) {
    constexpr double kMaxTicks = 10;
    double least = elapsed_s / kMaxTicks;
    if (least > 10)
        for (double minutes : {0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 15.0, 30.0, 60.0})
            if (minutes * kMinuteS >= least) return minutes * kMinuteS;
    return least > kHourS ? kHourS * round_step(least / kHourS) : round_step(least);
}

std::string tick_label(double seconds, double step) {
    if (step >= kHourS) return fmt::format("{:g} h", seconds / kHourS);
    return step >= kMinuteS ? fmt::format("{:g} min", seconds / kMinuteS) : fmt::format("{:g} s", seconds);
}

}  // namespace

double round_step(double least) {
    double step = std::pow(10, std::floor(std::log10(least)));
    for (double factor : {2.0, 2.5, 2.0})
        if (step < least) step *= factor;
    return step;
}

TimelineFrame::TimelineFrame(const JobSummary& summary, double now)
    : elapsed_s_(std::max(now - summary.began(), 1e-3)), programs_(prominent_programs_first(summary.cpu_history())) {
    has_other_programs_ = programs_.size() > kColours.size();
    programs_.resize(std::min(programs_.size(), kColours.size()));

    std::vector<std::string> nodes{""};
    for (const auto& [node, series] : summary.cpu_history().by_node())
        if (!node.empty()) nodes.push_back(node);
    std::ranges::stable_sort(nodes, [](auto& a, auto& b) { return strverscmp(a.c_str(), b.c_str()) < 0; });
    auto labels = host_labels(nodes);
    size_t widest = std::string_view("main program").size();
    for (size_t i = 0; i < nodes.size(); i++) {
        machines_.push_back({nodes[i], labels[i]});
        widest = std::max(widest, text_width(labels[i]));
    }
    left_ = std::round(kMargin + kBoldLetterWidth * static_cast<double>(widest + 1));
}

const char* TimelineFrame::colour_of(const std::string& program) const {
    auto rank = static_cast<size_t>(std::ranges::find(programs_, program) - programs_.begin());
    return rank < programs_.size() ? kColours.at(rank) : kOtherColour;
}

double TimelineFrame::x_of(double seconds) const {
    return left_ + (kRight - left_) * std::clamp(seconds / elapsed_s_, 0.0, 1.0);
}

std::string TimelineFrame::draw_row(double top, double height, const Machine& machine,
                                    const std::vector<std::string>& notes) const {
    constexpr double kLineHeight = 13;
    constexpr size_t kLongestHostName = 255;
    double y = top + (height - kLineHeight * static_cast<double>(notes.size())) / 2 + 4;
    auto text =
        fmt::format(R"(<rect x="{}" y="{:.1f}" width="{}" height="{:.1f}" fill="#f2f2f2"/><g text-anchor="end">)",
                    left_, top, kRight - left_, height);
    if (!machine.node.empty() && machine.node != machine.label)
        text += fmt::format("<title>{}</title>", as_xml(cut_to_width(machine.node, kLongestHostName)));
    text += fmt::format(R"(<text x="{}" y="{:.1f}" font-weight="bold">{}</text>)", left_ - 8, y, as_xml(machine.label));
    for (const auto& note : notes) {
        y += kLineHeight;
        text +=
            fmt::format(R"(<text x="{}" y="{:.1f}" font-size="11" fill="#666">{}</text>)", left_ - 8, y, as_xml(note));
    }
    return text + "</g>\n";
}

std::string TimelineFrame::draw_axis(double y) const {
    double step = tick_step(elapsed_s_);
    std::string text;
    for (int tick = 0; tick * step <= elapsed_s_; tick++)
        text += fmt::format(
            R"(<path d="M{0:.1f} {1:.1f}v4" stroke="#666"/><text x="{0:.1f}" y="{2:.1f}" text-anchor="middle">{3}</text>)"
            "\n",
            x_of(tick * step), y, y + 17, tick_label(tick * step, step));
    return text;
}

std::string TimelineFrame::draw_legend(double y) const {
    constexpr size_t kNameWidth = 15;
    std::string text;
    double x = kMargin;
    auto add = [&](const std::string& name, const char* colour) {
        text += fmt::format(
            R"(<rect x="{:.0f}" y="{:.0f}" width="10" height="10" fill="{}"/><text x="{:.0f}" y="{:.0f}">{}</text>)"
            "\n",
            x, y - 9, colour, x + 14, y, as_xml(name));
        x += 32 + kLetterWidth * static_cast<double>(text_width(name));
    };
    for (const auto& program : programs_) add(cut_to_width(program, kNameWidth), colour_of(program));
    if (has_other_programs_) add("others", kOtherColour);
    return text;
}

std::string TimelineFrame::draw_note(double y, std::string_view text) {
    constexpr size_t kLineWidth = 140;
    return fmt::format(R"(<text x="{}" y="{:.0f}" fill="#555">{}</text>)"
                       "\n",
                       kMargin, y, as_xml(cut_to_width(text, kLineWidth)));
}

}  // namespace omx
