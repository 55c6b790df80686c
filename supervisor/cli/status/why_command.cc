#include <fmt/ranges.h>

#include "loader/os/task_status.h"
#include "protocol/base/json.h"
#include "protocol/base/text.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/status/protection_text.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/links/control/control_client.h"

namespace omx {
namespace {

struct Answer {
    pid_t pid = 0;
    std::string program;
    bool balanced = false;
    Explanation why;
    DataTraffic traffic;
    StandingInJob standing;
};

// The daemon knows only balanced processes. Of the others their supervisor knows enough.
Result<Answer> find_out(HomePid pid) {
    if (!TaskStatus(pid).exists()) return fail(fmt::format("there is no process {}", pid.value));
    auto standing = OMX_VALUE(standing_in_job(pid));
    const auto& placed = standing.placed;
    Answer answer{.pid = pid.value, .program = placed.program, .balanced = standing.balanced, .standing = standing};
    auto said = answer.balanced ? ask_daemon({WhyQuery{pid.value}}) : DaemonMessage{};
    if (auto* why = said ? std::get_if<Explanation>(&said->body) : nullptr; why && why->known) {
        answer.why = std::move(*why);
        auto counted = ask_daemon({TrafficQuery{pid.value}});
        if (auto* traffic = counted ? std::get_if<DataTraffic>(&counted->body) : nullptr)
            answer.traffic = std::move(*traffic);
        return answer;
    }
    answer.why.place = placed.place;
    if (answer.balanced)
        answer.why.reason = said ? "its usage is being measured" : printable(said.error().what);
    else
        answer.why.reason = fmt::format("{}; it is pinned until `omxsup migrate {} balance`",
                                        placed.why.empty() ? "it was sent there" : placed.why, pid.value);
    return answer;
}

Json move_json(const MoveRow& row) {
    return Json::object({{"node", row.node},
                         {"why", row.reason},
                         {"gain_s", Json::rounded(row.gain_s, 3)},
                         {"cost_s", Json::rounded(row.cost_s, 3)}});
}

void print_json(const Answer& answer) {
    const auto& why = answer.why;
    auto last = move_json(why.last).add({{"age_ms", Json::rounded(why.last_age_s * 1000)}, {"error", why.last_error}});
    const auto& silence = answer.standing.silence;
    auto flow_json = [](const auto& flow) {
        return Json::object({{"node", flow.node}, {"bytes_s", Json::rounded(flow.bytes_per_s)}});
    };
    auto json = Json::object({{"pid", answer.pid},
                              {"program", answer.program},
                              {"place", why.place},
                              {"balanced", answer.balanced},
                              {"why", why.reason},
                              {"silent_ms", silence ? Json(silence->silent_ms) : Json()},
                              {"moves_with", Json::array(why.group, std::identity())},
                              {"runnable", Json::rounded(why.usage.demand, 2)},
                              {"cpu", Json::rounded(why.usage.cpu, 2)},
                              {"calls_s", Json::rounded(why.usage.calls)},
                              {"memory_bytes", Json::rounded(why.memory_bytes)},
                              {"files_on", Json::array(answer.traffic.flows, flow_json)},
                              {"last_decision", why.last.node.empty() ? Json() : last},
                              {"passed_over", Json::array(why.passed_over, move_json)}});
    fmt::print("{}", with_protection(json, answer.standing.placed, answer.standing.protection).lines());
}

std::string numbers_of(const MoveRow& row) {
    return fmt::format("gain {:.1f} s, cost {:.2f} s", row.gain_s, row.cost_s);
}

void print_text(const Answer& answer) {
    const auto& why = answer.why;
    fmt::print("{} ({}) is {} {}: {}.\n", answer.pid, printable(answer.program), why.place == "home" ? "at" : "on",
               why.place, printable(why.reason));
    if (const auto& silence = answer.standing.silence)
        fmt::print("Its {}. `omxsup give-up {}` stops waiting for it.\n", describe(*silence), printable(silence->node));
    fmt::print("{}", protection_in_full(answer.standing.placed, answer.standing.protection));
    if (!why.known) return;
    if (!why.group.empty())
        fmt::print("It shares memory with {}. They move as one, and the figures are their sum.\n",
                   fmt::join(why.group, ", "));
    fmt::print("Usage: {:.1f} runnable threads, {:.0f} % of a CPU, {:.0f} calls a second, {:.1f} MiB.\n",
               why.usage.demand, why.usage.cpu * 100, why.usage.calls, why.memory_bytes / (1 << 20));
    for (const auto& flow : answer.traffic.flows)
        fmt::print("Files on {}: {:.1f} MB a second.\n", flow.node, flow.bytes_per_s / 1e6);
    if (!why.last.node.empty())
        fmt::print("Last decision, {:.0f} s ago: to {}, because {} ({}).{}\n", why.last_age_s, why.last.node,
                   why.last.reason, numbers_of(why.last),
                   why.last_error.empty() ? "" : " It failed: " + why.last_error + ".");
    if (!why.passed_over.empty()) fmt::print("Passed over:\n");
    for (const auto& row : why.passed_over) fmt::print("  {}: {} ({})\n", row.node, row.reason, numbers_of(row));
}

}  // namespace

Status run_command(const WhyOptions& options) {
    const auto answer = OMX_VALUE(find_out(HomePid(options.pid)));
    options.json ? print_json(answer) : print_text(answer);
    return {};
}

}  // namespace omx
