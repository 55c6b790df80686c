#include <set>
#include <thread>

#include "protocol/base/descriptor_limit.h"
#include "protocol/base/json.h"
#include "protocol/base/stderr.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/cli/cluster/member_commands.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/service/drain_watch.h"
#include "supervisor/cli/service/system_setup.h"
#include "supervisor/cli/status/process_rows.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/links/control/control.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kPauseOfCtl{50};

// Guests are children of workers, so the daemon gets no event when one has left.
Result<NodeStatus> await_none(uint32_t NodeStatus::* count, std::string_view what) {
    constexpr int kLooksPerReport = 40;
    for (uint32_t looks = 1, said = 0;; looks++) {
        auto status = command_node("status");
        uint32_t left = status ? (*status).*count : 0;
        if (left == 0) return status;
        if (looks % kLooksPerReport == 0 && std::exchange(said, left) != left) {
            // Only the node's owner may learn whose they are.
            auto rows = count == &NodeStatus::guests ? command_node("guests").value_or(NodeStatus()).rows
                                                     : std::vector<GuestRow>();
            print_to_stderr("omxsup: waiting for {}: {}\n", what,
                            rows.empty() ? std::to_string(left) : guests_by_owner(rows));
        }
        std::this_thread::sleep_for(kPauseOfCtl);
    }
}

// A balanced process stays balanced, for the time after `nolstay`.
Result<MovedFrame> bring(HomePid pid) {
    auto whose = ask_to_move(pid, Wish::whose);
    return whose ? ask_to_move(pid, Wish::home, kByOwnerOfHome, whose->text == kIsBalanced) : whose;
}

bool would_leave(HomePid pid) {
    return ask_to_move(pid, Wish::whose, kWouldLeave).value_or(MovedFrame()).text == kWouldLeave;
}

// It goes on until a listing shows nothing new, because guests fork meanwhile.
Status bring_all(bool is_silent) {
    raise_limit_of_files();
    std::map<HomePid, std::string> failures;
    std::set<std::string> saving_jobs;
    std::set<HomePid> brought;
    std::vector<HomePid> left;
    for (bool has_asked = true; std::exchange(has_asked, false);) {
        left.clear();
        for (const auto& [pid, row] : collect_rows()) {
            bool is_home = row.placed.place == "home";
            auto cause = Reason::from_peer(row.placed.why).cause;
            // A job of release 0.4 tells only by this reason that a save will send the process back.
            bool may_go_back = cause == Cause::saved && !brought.contains(pid);
            if (is_home && !may_go_back && !would_leave(pid)) {
                if (cause == Cause::shared_file) std::ignore = bring(pid);  // That cancels its return trip.
                continue;
            }
            if (row.state == kNotAnswering) failures[pid] = fmt::format("process {} is {}", pid.value, row.placed.why);
            if (failures.contains(pid)) {
                left.push_back(pid);
                continue;
            }
            has_asked = true;
            if (auto moved = bring(pid)) {
                brought.insert(pid);
                if (!is_silent && !is_home) say_it_moved(pid, "home", *moved);
            } else if (!moved.error().what.ends_with(kIsBeingSaved)) {
                failures[pid] = moved.error().what;
            } else {
                if (saving_jobs.insert(row.job).second)
                    print_to_stderr("omxsup: waiting for the save of job {}\n", printable(row.job));
                std::this_thread::sleep_for(kPauseOfCtl);
            }
        }
    }
    if (left.empty()) return {};
    auto others = left.size() > 1 ? fmt::format("; {} processes stay away", left.size()) : "";
    return fail(failures[left.front()] + others);
}

Result<NodeStatus> carry_out(const CtlOptions& options) {
    if (options.where.system) OMX_TRY(address_system_service());
    auto status = command_node(options.verb);
    if (status && options.verb == "expel") return await_none(&NodeStatus::guests, "guests to leave");
    if (!status || options.verb != "bring") return status;
    OMX_TRY(bring_processes_home(options.json));
    return command_node("status");
}

}  // namespace

Status bring_processes_home(bool is_silent) {
    std::ignore = await_none(&NodeStatus::moves, "moves that are under way");  // Without a node there are none.
    return bring_all(is_silent);
}

Json json_of(const NodeStatus& status) {
    return Json::object({{"name", status.name},
                         {"accepts_guests", status.closure == Closure::open},
                         {"why", describe(status.closure)},
                         {"block", status.modes.block},
                         {"stay", status.modes.stay},
                         {"lstay", status.modes.lstay},
                         {"quiet", status.modes.quiet},
                         {"jobs", status.jobs},
                         {"guests", status.guests}});
}

std::string summary_of(const NodeStatus& status) {
    auto state = status.closure == Closure::open ? "open" : fmt::format("closed: {}", describe(status.closure));
    return fmt::format("{} has {}, and is {}", status.name, counted(status.guests, "guest"), state);
}

Status run_command(const CtlOptions& options) {
    if (!options.where.is_local()) return steer_members(options);
    const auto status = OMX_VALUE(carry_out(options));
    if (options.json) {
        fmt::print("{}\n", json_of(status).line());
        return {};
    }
    auto no = [](bool is_set) { return is_set ? "" : "no"; };
    const auto& modes = status.modes;
    fmt::print("{} ({}block {}stay {}lstay {}quiet)\n", summary_of(status), no(modes.block), no(modes.stay),
               no(modes.lstay), no(modes.quiet));
    return {};
}

}  // namespace omx
