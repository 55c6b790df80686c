#include "supervisor/job/summary/cpu_chart.h"

#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <numeric>
#include <span>

#include "supervisor/job/summary/svg_text.h"

namespace omx {
namespace {

using Machines = std::span<const TimelineFrame::Machine>;
using Series = CpuHistory::Series;

constexpr double kJobHeight = 140, kStripHeight = 16, kAreaGap = 10, kNoteHeight = 18;
constexpr size_t kMaxRows = 40, kGroups = 20;

double sum_of(std::span<const double> values) { return std::accumulate(values.begin(), values.end(), 0.0); }

void add_to(Series& sum, const Series& more) { std::ranges::transform(sum, more, sum.begin(), std::plus()); }

std::string as_cpus(double cpus) { return fmt::format("{:.{}f}", cpus, cpus < 1 ? 2 : int{cpus < 100}); }

// Where a row is, and how many CPUs its height stands for.
struct Scale {
    double top, height, cpus;

    // Whatever has run gets at least a pixel, unless it has only waited.
    [[nodiscard]] double y_of(double busy) const {
        return top + height - (busy < 0.005 ? 0 : std::max(1.0, std::round(height * busy / cpus)));
    }
};

std::string draw_mark(const TimelineFrame& frame, const Scale& scale, double cpus) {
    auto label = cpus == 0 ? "0" : fmt::format("{:.0f} CPU{}", cpus, cpus == 1 ? "" : "s");
    double y = scale.y_of(cpus);
    return fmt::format(
        R"(<path d="M{} {}H{}" stroke="#000" stroke-opacity=".2"/><text x="{}" y="{}" font-size="10" fill="#555">{}</text>)"
        "\n",
        frame.left(), y, TimelineFrame::kRight + 4, TimelineFrame::kRight + 7, y + (cpus == 0 ? 1 : 5), label);
}

class CpuChart {
public:
    CpuChart(const JobSummary& summary, const TimelineFrame& frame)
        : summary_(summary),
          history_(summary.cpu_history()),
          frame_(frame),
          end_s_(std::min(frame.elapsed_s(), history_.interval_s() * CpuHistory::kIntervals)),
          columns_(std::max<size_t>(1, static_cast<size_t>(end_s_ / history_.interval_s()))) {}

    [[nodiscard]] std::string draw_job(double top) const;
    [[nodiscard]] std::string draw_main_programs(double top) const;
    [[nodiscard]] std::string draw_machines(Machines, double top, double height) const;
    [[nodiscard]] std::string describe_extremes(Machines) const;

private:
    [[nodiscard]] double start_of(size_t column) const {
        return column == columns_ ? end_s_ : static_cast<double>(column) * history_.interval_s();
    }
    [[nodiscard]] double x_of(size_t column) const { return std::round(frame_.x_of(start_of(column))); }
    [[nodiscard]] double mean_of(const Series& series) const { return sum_of(series) / frame_.elapsed_s(); }
    [[nodiscard]] Series series_of(Machines) const;
    [[nodiscard]] std::vector<double> busy_cpus(const Series&) const;
    [[nodiscard]] std::string draw_area(const Series&, const Scale&, const char* colour) const;

    const JobSummary& summary_;
    const CpuHistory& history_;
    const TimelineFrame& frame_;
    double end_s_;
    size_t columns_;
};

Series CpuChart::series_of(Machines machines) const {
    Series sum{};
    for (const auto& machine : machines)
        if (auto found = history_.by_node().find(machine.node); found != history_.by_node().end())
            add_to(sum, found->second);
    return sum;
}

// The last column takes in the incomplete interval, which may be too short for a mean of its own.
std::vector<double> CpuChart::busy_cpus(const Series& series) const {
    std::vector<double> busy(columns_);
    for (size_t i = 0; i < columns_; i++)
        busy[i] =
            (i + 1 < columns_ ? series[i] : sum_of(std::span(series).subspan(i))) / (start_of(i + 1) - start_of(i));
    return busy;
}

std::string CpuChart::draw_area(const Series& series, const Scale& scale, const char* colour) const {
    auto busy = busy_cpus(series);
    busy.push_back(0);
    double x = x_of(0), y = scale.y_of(0);
    auto path = fmt::format("M{} {}", x, y);
    for (size_t i = 0; i < busy.size(); i++) {
        double next = scale.y_of(busy[i]);
        if (next == y) continue;
        path += fmt::format("h{}v{}", x_of(i) - x, next - y);
        x = x_of(i), y = next;
    }
    return fmt::format("<path d=\"{}z\" fill=\"{}\"/>\n", path, colour);
}

// Each layer reaches down to zero, and the lower ones are painted over it.
std::string CpuChart::draw_job(double top) const {
    constexpr double kMaxMarks = 6;
    auto total = series_of(frame_.machines());
    double peak = std::ranges::max(busy_cpus(total)), step = round_step(std::max(1.0, peak / kMaxMarks));
    Scale scale{top, kJobHeight, std::max(1.0, peak) * 1.05};
    Series below{};
    std::string layers;
    for (const auto& program : frame_.programs()) {
        add_to(below, history_.by_program().at(program));
        layers.insert(0, draw_area(below, scale, frame_.colour_of(program)));
    }
    auto svg = frame_.draw_row(top, kJobHeight, {.label = "whole job"},
                               {"mean " + as_cpus(mean_of(total)), "peak " + as_cpus(peak)});
    svg += draw_area(total, scale, TimelineFrame::kOtherColour) + layers;
    for (int mark = 0; mark * step <= scale.cpus; mark++) svg += draw_mark(frame_, scale, mark * step);
    return svg;
}

// A serial phase is too flat in the chart of the job to show its colour.
std::string CpuChart::draw_main_programs(double top) const {
    constexpr double kLeastCpus = 0.05, kStripLetterWidth = 7;
    std::vector<double> most(columns_, kLeastCpus);
    std::vector<const std::string*> leaders(columns_);
    for (const auto& [program, series] : history_.by_program()) {
        auto busy = busy_cpus(series);
        for (size_t i = 0; i < columns_; i++)
            if (busy[i] > most[i]) most[i] = busy[i], leaders[i] = &program;
    }
    auto svg = frame_.draw_row(top, kStripHeight, {.label = "main program"});
    for (size_t from = 0, to = 0; from < columns_; from = to) {
        while (to < columns_ && leaders[to] == leaders[from]) to++;
        if (!leaders[from]) continue;
        double left = x_of(from), width = x_of(to) - left;
        svg += fmt::format(R"(<path d="M{} {}h{}v{}H{}z" fill="{}"/>)", left, top, width, kStripHeight, left,
                           frame_.colour_of(*leaders[from]));
        if (auto name = cut_to_width(*leaders[from], 32);
            kStripLetterWidth * static_cast<double>(text_width(name)) < width)
            svg += fmt::format(R"(<text x="{}" y="{}" text-anchor="middle" font-size="11" fill="white">{}</text>)",
                               left + width / 2, top + 12, as_xml(name));
    }
    return svg + "\n";
}

std::string CpuChart::draw_machines(Machines machines, double top, double height) const {
    auto series = series_of(machines);
    double peak = std::ranges::max(busy_cpus(series)), cpus = 0;
    for (const auto& machine : machines) cpus += summary_.cpus_of(machine.node);
    std::vector<std::string> notes;
    if (machines.size() > 1) notes.push_back("to " + machines.back().label);
    notes.push_back("mean " + as_cpus(mean_of(series)) + (cpus > 0 ? fmt::format(" of {}", cpus) : ""));
    // The number of home's CPUs is not known. Stays whose use is uneven can add up to more than a node has.
    double mark = peak < 1.5 * cpus ? cpus : std::max(1.0, std::round(peak));
    Scale scale{top, height, std::max(mark, peak)};
    return frame_.draw_row(top, height, machines.front(), notes) + draw_area(series, scale, "#4a5f78") +
           draw_mark(frame_, scale, mark) + draw_mark(frame_, scale, 0);
}

// A row for many machines hides the odd one among them.
std::string CpuChart::describe_extremes(Machines machines) const {
    std::multimap<double, std::string_view> by_mean;
    for (const auto& machine : machines) by_mean.emplace(mean_of(series_of({&machine, 1})), machine.label);
    const auto &least = *by_mean.begin(), &most = *by_mean.rbegin();
    auto median = std::next(by_mean.begin(), std::ssize(by_mean) / 2)->first;
    return fmt::format("A node's mean ranges from {} on {} to {} on {}, and the median is {}.", as_cpus(least.first),
                       least.second, as_cpus(most.first), most.second, as_cpus(median));
}

}  // namespace

TimelinePart draw_cpu_chart(const JobSummary& summary, const TimelineFrame& frame) {
    CpuChart chart(summary, frame);
    double top = TimelineFrame::kTop + 22;
    auto svg = frame.draw_legend(top - 14) + chart.draw_job(top);
    top += kJobHeight + 4;
    svg += chart.draw_main_programs(top) + frame.draw_axis(top + kStripHeight);
    top += kStripHeight + 36;

    Machines machines(frame.machines()), nodes = machines.subspan(1);
    size_t per_row = machines.size() <= kMaxRows ? 1 : (nodes.size() + kGroups - 1) / kGroups;
    double height = per_row > 1 || machines.size() <= kMaxRows / 4 ? 42 : 30;
    svg += chart.draw_machines(machines.first(1), top, height);
    for (size_t i = 0; i < nodes.size(); i += per_row) {
        top += height + kAreaGap;
        svg += chart.draw_machines(nodes.subspan(i, std::min(per_row, nodes.size() - i)), top, height);
    }
    svg += frame.draw_axis(top + height);

    double y = top + height + 42;
    svg += TimelineFrame::draw_note(
        y, fmt::format(
               "The height of an area is the number of CPUs that the job keeps busy, as a mean over {:.4g} s. Each "
               "row has its own scale.",
               summary.cpu_history().interval_s()));
    if (per_row > 1) {
        y += kNoteHeight;
        svg += TimelineFrame::draw_note(
            y, fmt::format("A row is the sum of up to {} nodes. {}", per_row, chart.describe_extremes(nodes)));
    }
    return {std::move(svg), y};
}

}  // namespace omx
