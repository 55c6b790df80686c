#include "supervisor/cli/status/top_view.h"

#include <algorithm>
#include <set>

#include "protocol/base/words.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/status/protection_text.h"

namespace omx {
namespace {

using Style = TopLine::Style;

constexpr size_t kBesideBars = 37, kWideScreen = 100, kHeadings = 3;

std::string bar(double value, double full, size_t width) {
    auto filled = std::round(std::clamp(full > 0 ? value / full : 0, 0.0, 1.0) * static_cast<double>(width));
    return fmt::format("[{:<{}}]", std::string(static_cast<size_t>(filled), '|'), width);
}

std::string as_size(double mib) {
    return mib < 1000 ? fmt::format("{:.0f}M", mib) : fmt::format("{:.{}f}G", mib / 1024, mib < 100'000 ? 1 : 0);
}

// Machines in a lab differ at the end of their names, so the middle goes.
std::string shortened(const std::string& name, size_t width) {
    if (name.size() <= width) return fmt::format("{:<{}}", name, width);
    size_t head = width / 2, tail = width - head - 1;
    return printable(name.substr(0, head) + "~" + name.substr(name.size() - tail));
}

std::string node_line(const NodeRow& node, size_t name_width, size_t bars) {
    auto name = fmt::format("{}{}{:>4}  ", shortened(node.name, name_width), node.is_home ? '*' : ' ', node.cpus);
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
    if (const auto* chosen = node()) {
        auto found = std::ranges::find(next.nodes, chosen->address, &NodeRow::address);
        node_ = found == next.nodes.end() ? 0 : found - next.nodes.begin();
    }
    sample_ = std::move(next);
    arrange(selected());
}

void TopView::arrange(HomePid selected) {
    shown_.clear();
    for (const auto& [pid, row] : sample_.processes)
        if (lower_case(fmt::format("{}\n{}\n{}", command_of(row), row.user, row.placed.place)).contains(filter_))
            shown_.push_back(pid);
    std::ranges::stable_sort(shown_, {}, [this](HomePid pid) {
        const auto& p = sample_.processes.at(pid).placed;
        auto cpu = cpu_percent_.find(pid);
        std::array<double, kOrders.size()> sizes{0, cpu == cpu_percent_.end() ? 0 : cpu->second,
                                                 static_cast<double>(p.resident_bytes), static_cast<double>(p.cpu_ms),
                                                 0};
        return std::pair(-sizes.at(order_), kOrders.at(order_) == "place" ? std::string_view(p.place) : "");
    });
    auto found = std::ranges::find(shown_, selected);
    process_ = within(found == shown_.end() ? static_cast<ptrdiff_t>(process_) : found - shown_.begin(), shown_.size());
}

void TopView::sort_by(std::string_view order) {
    order_ = static_cast<size_t>(std::ranges::find(kOrders, order) - kOrders.begin()) % kOrders.size();
    arrange(selected());
}

void TopView::sort_by_next() { sort_by(kOrders.at((order_ + 1) % kOrders.size())); }

void TopView::filter(std::string_view text) {
    filter_ = lower_case(text);
    arrange(selected());
}

void TopView::move_selection(int rows) {
    auto& index = is_on_nodes_ ? node_ : process_;
    index = within(static_cast<ptrdiff_t>(index) + rows, is_on_nodes_ ? sample_.nodes.size() : shown_.size());
}

const PlacedFrame* TopView::process() const {
    return shown_.empty() ? nullptr : &sample_.processes.at(selected()).placed;
}

const NodeRow* TopView::node() const { return sample_.nodes.empty() ? nullptr : &sample_.nodes[node_]; }

std::string TopView::summary() const {
    auto away = std::ranges::count_if(sample_.processes, [](auto& each) { return each.second.placed.place != "home"; });
    return fmt::format("Nodes: {}  Processes: {}, {} away  {}", sample_.nodes.size(), sample_.processes.size(), away,
                       sample_.status ? summary_of(*sample_.status) : "This machine runs no node.");
}

std::string TopView::command_of(const PsRow& row) const {
    const auto line = printable(row.command.empty() ? row.placed.program : row.command);
    return line.substr(line.starts_with('/') ? line.rfind('/', line.find(' ')) + 1 : 0);
}

// As wide as the longest name, within a fifth of the screen, and wider only to tell two names apart.
size_t TopView::name_width(size_t width) const {
    constexpr size_t kLeast = 8;
    std::set<std::string> names;
    for (const auto& node : sample_.nodes) names.insert(node.name);
    for (const auto& [pid, row] : sample_.processes) names.insert(row.placed.place);
    size_t longest = kLeast;
    for (const auto& name : names) longest = std::max(longest, name.size());
    for (size_t columns = std::clamp(width / 5, kLeast, longest);; columns++) {
        std::set<std::string> shown;
        for (const auto& name : names) shown.insert(shortened(name, columns));
        if (shown.size() == names.size() || columns == longest) return columns;
    }
}

std::string TopView::process_line(const PsRow& row, size_t name_width, bool is_narrow) const {
    const auto& p = row.placed;
    auto cpu = cpu_percent_.find(p.pid);
    bool is_measured = cpu != cpu_percent_.end();
    char state = row.state == kStopped                        ? 'T'
                 : row.state == kNotAnswering || !is_measured ? '?'
                 : cpu->second > 0                            ? 'R'
                                                              : 'S';
    return fmt::format("{:>7} {:<8.8} {} {:>4} {:>5} {}{:<4} {} {:>4} {:>7} {}", p.pid.value, row.user,
                       shortened(p.place, name_width), is_measured ? fmt::format("{:.0f}", cpu->second) : "-",
                       as_size(static_cast<double>(p.resident_bytes) / (1 << 20)),
                       is_narrow ? "" : fmt::format("{:>5} {:>7} ", p.moves, p.calls_s), p.locked ? "yes" : "", state,
                       protection_as_column(p, row.protection), as_clock(p.cpu_ms), command_of(row));
}

std::vector<TopLine> TopView::lines(size_t width, size_t height) const {
    size_t nodes = sample_.nodes.size(), processes = shown_.size(), names = name_width(width);
    bool is_narrow = height > 0 && width < kWideScreen;
    size_t room = height ? height - std::min(height, kHeadings) : nodes + processes;
    size_t for_nodes = std::min(nodes, std::max(room * (is_on_nodes_ ? 2 : 1) / 3, room - std::min(room, processes)));
    size_t bars = std::clamp<size_t>((width - std::min(width, kBesideBars + names)) / 3, 3, 40);
    std::vector<TopLine> all{
        {summary()},
        {fmt::format("{3:<{4}} CPUS  {0:<{2}}{1:<{2}}GUESTS", "LOAD", "MEMORY", bars + 10, "NODE", names),
         Style::heading}};
    for (auto [i, end] = window(nodes, node_, for_nodes); i < end; i++) {
        auto style = sample_.nodes[i].unusable.empty() ? Style::plain : Style::dim;
        all.push_back({node_line(sample_.nodes[i], names, bars), is_on_nodes_ && i == node_ ? Style::selected : style});
    }
    all.push_back({fmt::format("    PID USER     {:<{}} CPU%   MEM {}LOCK S CKPT    TIME {}{}{}", "PLACE", names,
                               is_narrow ? "" : "MOVES CALLS/S ", is_narrow && !filter_.empty() ? "" : "COMMAND",
                               order_ ? fmt::format("  by {}", kOrders.at(order_)) : "",
                               filter_.empty() ? "" : "  /" + printable(filter_)),
                   Style::heading});
    for (auto [i, end] = window(processes, process_, room - for_nodes); i < end; i++)
        all.push_back({process_line(sample_.processes.at(shown_[i]), names, is_narrow),
                       i == process_ ? Style::selected : Style::plain});
    return all;
}

}  // namespace omx
