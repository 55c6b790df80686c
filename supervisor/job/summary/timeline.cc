#include "supervisor/job/summary/timeline.h"

#include <fmt/format.h>

#include "supervisor/job/summary/cpu_chart.h"
#include "supervisor/job/summary/stay_bars.h"
#include "supervisor/job/summary/svg_text.h"

namespace omx {
namespace {

// The rows tell the machines' shares, which would not fit on a line.
std::string draw_summary(const JobSummary& summary, double now) {
    auto lines = summary.lines(now);
    auto machines = std::max<size_t>(summary.cpu_history().by_node().size(), 1);
    lines.front() += fmt::format(", on {} machine{}", machines, machines == 1 ? "" : "s");
    lines.erase(lines.begin() + 1);
    std::string svg;
    for (size_t i = 0; i < lines.size(); i++)
        svg += TimelineFrame::draw_note(46 + 16 * static_cast<double>(i), lines[i]);
    return svg;
}

}  // namespace

std::string timeline_svg(const JobSummary& summary, std::string_view command, double now) {
    constexpr size_t kTitleWidth = 96;
    TimelineFrame frame(summary, now);
    auto bars = draw_stay_bars(summary, frame);
    auto view = bars ? std::move(*bars) : draw_cpu_chart(summary, frame);
    // By the marker a later run knows that it may overwrite the file, so a picture without arrows has it too.
    return fmt::format(
        R"(<svg xmlns="http://www.w3.org/2000/svg" width="{0}" height="{1:.0f}" viewBox="0 0 {0} {1:.0f}" font-family="sans-serif" font-size="12" fill="#222">
<marker id="tip" viewBox="0 0 6 6" refX="5" refY="3" markerWidth="6" markerHeight="6" orient="auto"><path d="M0 0L6 3L0 6z"/></marker>
<rect width="{0}" height="{1:.0f}" fill="white"/>
<text x="{2}" y="26" font-size="15" font-weight="bold">{3}</text>
{4}{5}</svg>
)",
        TimelineFrame::kWidth, view.bottom + 14, TimelineFrame::kMargin, as_xml(cut_to_width(command, kTitleWidth)),
        draw_summary(summary, now), view.svg);
}

}  // namespace omx
