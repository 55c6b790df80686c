#include "remote/admin/metrics.h"

#include <algorithm>

namespace omx {
namespace {

std::string label_value(std::string_view text) {
    std::string escaped;
    for (char c : printable(text)) escaped.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
    return escaped;
}

}  // namespace

std::string metrics_text(const NodeStatus& status, const NodeFigures& figures) {
    std::string text;
    auto add = [&](std::string_view name, auto value, std::string_view help, std::string_view labels = "") {
        text += fmt::format("# HELP omxsup_{0} {1}\n# TYPE omxsup_{0} {2}\nomxsup_{0}{3} {4}\n", name, help,
                            name.ends_with("_total") ? "counter" : "gauge", labels, value);
    };
    add("node_info", 1, "The name of this node.", fmt::format(R"({{name="{}"}})", label_value(status.name)));
    add("accepts_guests", status.closure == Closure::open ? 1 : 0, "Whether this node takes new guests.");
    add("jobs", status.jobs, "Jobs that have a link to this node.");
    add("guests", status.guests, "Processes of those jobs on this node.");
    add("memory_available_bytes", figures.available_bytes, "Memory that further guests could use.");
    add("moves_total", figures.moved, "Moves of processes whose home this is.");
    add("failed_moves_total", figures.failed, "Such moves that have failed.");
    add("moves_in_progress", status.moves, "Moves that the balancer has under way.");
    if (figures.nodes.empty()) return text;
    const auto& own = figures.nodes.front();
    add("cpus", own.cpus, "CPUs that this node lends.");
    add("load", own.load, "Runnable threads on those CPUs.");
    add("outside_load", own.outside, "The part of the load that is neither a guest nor a balanced process.");
    add("cluster_nodes", figures.nodes.size(), "Nodes that this one knows, itself included.");
    add("cluster_usable_nodes", std::ranges::count(figures.nodes, "", &NodeRow::unusable),
        "Those that its jobs can use.");
    return text;
}

}  // namespace omx
