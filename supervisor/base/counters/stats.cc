#include "supervisor/base/counters/stats.h"

#include "protocol/base/json.h"
#include "protocol/syscalls/table.h"

namespace omx {
namespace {

Json call_json(const CallStats& c) {
    return Json::object({{"count", c.count}, {"forwarded", c.forwarded}, {"served_on_node", c.served_on_node}, {"told", c.told},
                         {"bytes_to_home", c.bytes_out}, {"bytes_to_node", c.bytes_in}, {"home_us", c.home_us}});
}

Json process_json(const ProcessStats& p) {
    return Json::object({{"pid", p.pid}, {"program", p.program}, {"where", p.where}, {"reason", p.reason}, {"wall_us", p.wall_us},
                         {"user_us", p.user_us}, {"system_us", p.system_us}, {"max_rss_kib", p.max_rss_kib}});
}

Json link_json(const LinkCounters& link) {
    return Json::object({{"bytes_to_node", link.bytes_out}, {"bytes_to_home", link.bytes_in}, {"frames_to_node", link.frames_out},
                         {"frames_to_home", link.frames_in}, {"sends", link.sends}, {"receives", link.receives},
                         {"bytes_saved_to_node", link.saved_out}, {"bytes_saved_to_home", link.saved_in}});
}

Json counts_json(const std::map<std::string, uint64_t>& counts) {
    auto json = Json::object();
    for (const auto& [call, count] : counts) json.add({{call, count}});
    return json;
}

}  // namespace

std::string JobStats::json(const LinkCounters& link) const {
    auto by_name = Json::object();
    for (const auto& [nr, call] : calls) by_name.add({{call_name(nr), call_json(call)}});
    return Json::object({
        {"node", node}, {"where_defaulted", where_defaulted}, {"complete", complete}, {"round_trips", round_trips},
        {"execs", execs}, {"run_by_supervisor", run_by_supervisor}, {"run_inline", run_inline}, {"run_async", run_async},
        {"lanes", 0}, {"calls_over_lanes", 0}, {"files_fetched", files_fetched}, {"file_reads", file_reads},
        {"file_bytes_fetched", file_bytes_fetched}, {"link", link_json(link)}, {"calls", by_name},
        {"not_yet", counts_json(not_yet)}, {"came_home", counts_json(came_home)},
        {"processes", Json::array(processes, process_json)}}).lines();
}

}  // namespace omx
