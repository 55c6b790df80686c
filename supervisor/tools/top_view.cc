#include "supervisor/tools/top_view.h"

#include <algorithm>

#include "supervisor/tools/tools.h"

namespace omx {
namespace {

using Style = TopLine::Style;

constexpr size_t kBesideBars = 49, kHeadings = 3;

std::string bar(double value, double full, size_t width) {
    auto filled = std::round(std::clamp(full > 0 ? value / full : 0, 0.0, 1.0) * static_cast<double>(width));
    return fmt::format("[{:<{}}]", std::string(static_cast<size_t>(filled), '|'), width);
}

std::string as_size(double mib) {
    return mib < 1000 ? fmt::format("{:.0f}M", mib) : fmt::format("{:.{}f}G", mib / 1024, mib < 100'000 ? 1 : 0);
}

std::string node_line(const NodeRow& node, size_t bars) {
    auto name = fmt::format("{:<12.12}{}{:>4}  ", node.name, node.is_home ? '*' : ' ', node.cpus);
    if (!node.unusable.empty() && !node.guests) return name + node.unusable;
    double used = node.total_mib - std::min(node.total_mib, node.free_mib);
    return fmt::format("{}{} {:<6.1f} {} {:<6} {} {}", name, bar(node.load, node.cpus, bars), node.load,
                       bar(used, node.total_mib, bars), as_size(used), bar(node.guests, node.cpus, bars), node.guests);
}

// The part of a list that has the selected row in its middle.
std::pair<size_t, size_t> window(size_t count, size_t selected, size_t room) {
    room = std::min(room, count);
    size_t first = std::min(selected - std::min(selected, room / 2), count - room);
    return {first, first + room};
}

size_t within(ptrdiff_t index, size_t count) {
    return std::max<ptrdiff_t>(0, std::min(index, static_cast<ptrdiff_t>(count) - 1));
}

}  // namespace

// The selection stays with its process and its node, so that a key never acts on another one.
void TopView::update(TopSample next) {
    cpu_percent_.clear();
    for (const auto& [pid, row] : next.processes)
        if (auto old = sample_.processes.find(pid); old != sample_.processes.end() && next.time > sample_.time) {
            auto used_ms = row.placed.cpu_ms - std::min(row.placed.cpu_ms, old->second.placed.cpu_ms);
            cpu_percent_[pid] = static_cast<double>(used_ms) / 10 / (next.time - sample_.time);
        }
    if (const auto* chosen = process())
        process_ = within(std::distance(next.processes.begin(), next.processes.lower_bound(chosen->pid)),
                          next.processes.size());
    if (const auto* chosen = node()) {
        auto found = std::ranges::find(next.nodes, chosen->address, &NodeRow::address);
        node_ = found == next.nodes.end() ? 0 : found - next.nodes.begin();
    }
    sample_ = std::move(next);
}

void TopView::move_selection(int rows) {
    auto& index = is_on_nodes_ ? node_ : process_;
    index =
        within(static_cast<ptrdiff_t>(index) + rows, is_on_nodes_ ? sample_.nodes.size() : sample_.processes.size());
}

const PlacedFrame* TopView::process() const {
    if (sample_.processes.empty()) return nullptr;
    return &std::next(sample_.processes.begin(), static_cast<ptrdiff_t>(process_))->second.placed;
}

const NodeRow* TopView::node() const { return sample_.nodes.empty() ? nullptr : &sample_.nodes[node_]; }

std::string TopView::summary() const {
    auto away = std::ranges::count_if(sample_.processes, [](auto& each) { return each.second.placed.place != "home"; });
    return fmt::format("Nodes: {}  Processes: {}, {} away  {}", sample_.nodes.size(), sample_.processes.size(), away,
                       sample_.status ? summary_of(*sample_.status) : "This machine runs no node.");
}

std::string TopView::process_line(const PsRow& row) const {
    const auto& p = row.placed;
    auto cpu = cpu_percent_.find(p.pid);
    return fmt::format("{:>7} {:<8.8} {:<12.12} {:>5} {:>6} {:>5} {:>7} {:<4} {}", p.pid.value, row.user, p.place,
                       cpu == cpu_percent_.end() ? "-" : fmt::format("{:.0f}", cpu->second),
                       as_size(static_cast<double>(p.resident_bytes) / (1 << 20)), p.moves, p.calls_s,
                       p.locked ? "yes" : "", p.program.substr(p.program.rfind('/') + 1));
}

std::vector<TopLine> TopView::lines(size_t width, size_t height) const {
    size_t nodes = sample_.nodes.size(), processes = sample_.processes.size();
    size_t room = height ? height - std::min(height, kHeadings) : nodes + processes;
    size_t for_nodes = std::min(nodes, std::max(room * (is_on_nodes_ ? 2 : 1) / 3, room - std::min(room, processes)));
    size_t bars = std::clamp<size_t>((width - std::min(width, kBesideBars)) / 3, 3, 40);
    std::vector<TopLine> all{
        {summary()},
        {fmt::format("NODE         CPUS  {0:<{2}}{1:<{2}}GUESTS", "LOAD", "MEMORY", bars + 10), Style::heading}};
    for (auto [i, end] = window(nodes, node_, for_nodes); i < end; i++) {
        auto style = sample_.nodes[i].unusable.empty() ? Style::plain : Style::dim;
        all.push_back({node_line(sample_.nodes[i], bars), is_on_nodes_ && i == node_ ? Style::selected : style});
    }
    all.push_back({"    PID USER     PLACE         CPU%    MEM MOVES CALLS/S LOCK PROGRAM", Style::heading});
    auto [i, end] = window(processes, process_, room - for_nodes);
    for (auto row = std::next(sample_.processes.begin(), static_cast<ptrdiff_t>(i)); i < end; i++, row++)
        all.push_back({process_line(row->second), i == process_ ? Style::selected : Style::plain});
    return all;
}

}  // namespace omx
