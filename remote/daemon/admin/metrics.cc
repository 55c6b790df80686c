#include "remote/daemon/admin/metrics.h"

#include "protocol/syscalls/table.h"

#include <algorithm>
#include <map>

namespace omx {
namespace {

std::string label_value(std::string_view text) {
    std::string escaped;
    for (char c : printable(text)) escaped.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
    return escaped;
}

// Any local user can send a report, and must not be able to invent labels.
bool is_call_name(std::string_view text) { return !text.empty() && std::ranges::count(rows(), text, &Row::name) > 0; }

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
    add("recoveries_total", figures.recovered, "Processes of this home that were restored from a checkpoint.");
    add("lost_processes_total", figures.lost, "Processes of this home that were lost with their node.");
    uint64_t protected_count = 0, exposed_count = 0, stored_bytes = 0;
    float oldest_s = 0;
    std::map<std::string, uint64_t> by_call;
    for (const auto& report : figures.protection) {
        protected_count += report.protected_count;
        exposed_count += report.exposing_calls.size();
        stored_bytes += report.stored_bytes;
        oldest_s = std::max(oldest_s, report.oldest_s);
        for (const auto& call : report.exposing_calls) by_call[is_call_name(call) ? call : "other"]++;
    }
    add("protected_processes", protected_count, "Processes of this home that would survive the death of their node.");
    add("exposed_processes", exposed_count, "Those that would not, although their recovery is on.");
    add("checkpoint_oldest_age_seconds", oldest_s, "The age of the oldest checkpoint that protects one.");
    add("checkpoint_bytes", stored_bytes, "Disk space that checkpoints take here.");
    if (!by_call.empty())
        text +=
            "# HELP omxsup_exposing_calls Exposed processes, by the call that has exposed them.\n# TYPE "
            "omxsup_exposing_calls gauge\n";
    for (const auto& [call, count] : by_call)
        text += fmt::format("omxsup_exposing_calls{{call=\"{}\"}} {}\n", call, count);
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
