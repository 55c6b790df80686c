// The commands that give members' nodes orders: `omxsup ctl --node` and `cluster remove`.
#include <csignal>

#include "protocol/base/json.h"
#include "protocol/base/stderr.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "supervisor/base/os/terminal.h"
#include "supervisor/cli/cluster/member_commands.h"
#include "supervisor/cli/members/cluster_admin.h"
#include "supervisor/cli/service/node_service.h"
#include "supervisor/cli/service/system_setup.h"

namespace omx {
namespace {

// Messages are shown as they come, since they tell of progress.
Result<std::string> output_of_order(const ClusterAdmin& admin, const Admission& member, const AdminOrder& order) {
    constexpr size_t kMostBytes = 16 << 20;
    std::string output;
    OMX_TRY(admin.order(member, order, [&](char kind, std::string_view line) {
        if (kind != kAdminOutput)
            print_to_stderr("omxsup: {}: {}\n", member.name, line);
        else if (output.size() < kMostBytes)
            output.append(line).append("\n");
    }));
    return output;
}

// Gossip is a second behind, but also tells of a node that takes no orders.
unsigned guests_on(const ClusterAdmin& admin, const Admission& member) {
    constexpr std::string_view kField = R"("guests": )";
    auto status = output_of_order(admin, member, {"status", true}).value_or("");
    if (auto at = status.rfind(kField); at != std::string::npos)
        return static_cast<unsigned>(std::strtoul(status.c_str() + at + kField.size(), nullptr, 10));
    auto nodes = nodes_of_cluster().value_or(std::vector<NodeRow>());
    auto row = std::ranges::find(nodes, admin.address_of(member), &NodeRow::address);
    return row == nodes.end() || row->unusable == kNodeHasStopped ? 0 : row->guests;
}

// Its own jobs lose their links too, so their processes come home to it.
Status drain_member(const ClusterAdmin& admin, const Admission& member) {
    for (const char* verb : {"expel", "bring"})
        if (auto done = output_of_order(admin, member, {verb}); !done)
            return fail(fmt::format("{} is not drained, and stays a member{}{}", member.name,
                                    done.error().what.empty() ? "" : ": ", done.error().what));
    return {};
}

}  // namespace

Status remove_member(const KeyStore& store, const ClusterOptions& o) {
    std::signal(SIGPIPE, SIG_IGN);
    auto admin = OMX_VALUE(ClusterAdmin::open(store));
    auto member = OMX_VALUE(admin.find(o.machines.at(0)));
    if (admin.is_this_machine(member))
        return fail("that is this machine, which has the cluster key; see `omxsup cluster leave`");
    // The service's account may steer no user's processes.
    if (o.drain && o.system) {
        print_to_stderr(
            "omxsup: processes that users of {} have on other nodes end, unless root runs `omxsup ctl bring` there "
            "first\n",
            member.name);
        if (!o.force && can_ask() && !is_confirmed("Drain and remove it now?"))
            return fail(member.name + " stays a member");
    }
    if (o.drain) OMX_TRY(drain_member(admin, member));
    auto guests = guests_on(admin, member);
    if (guests > 0) {
        auto effect =
            fmt::format("this ends {} on {}, which --drain would save", counted(guests, "guest"), member.name);
        OMX_TRY(confirm_change(o, effect, "Remove it now?", member.name + " stays a member"));
    }
    OMX_TRY(store.add_revocations(std::array{admin.revoke(member)}));
    fmt::print("Removed {} with key {}{}. {}\n", member.name, fingerprint(member.member),
               guests > 0 ? ", which ends " + counted(guests, "guest") + " there" : "",
               node_is_running() ? "The other members learn it by gossip."
                                 : "Start this machine's node, so that the other members learn it.");
    return {};
}

Result<std::vector<OrderOutcome>> order_members(const NodeChoice& where, const AdminOrder& order) {
    bool is_system = where.system || KeyStore::of_administrator().directory() == kSystemKeyDirectory;
    const auto store = OMX_VALUE(open_keys(is_system ? ServiceKind::system : ServiceKind::personal));
    const auto admin = OMX_VALUE(ClusterAdmin::open(store));
    const auto members = OMX_VALUE(admin.select(where.all ? std::vector<std::string>() : std::vector{where.node}));
    std::vector<OrderOutcome> outcomes(members.size());
    for_each_member(members,
                    [&](size_t i) { outcomes[i] = {members[i].name, output_of_order(admin, members[i], order)}; });
    for (const auto& [member, output] : outcomes)
        if (!output && !output.error().what.empty()) print_to_stderr("omxsup: {}\n", output.error().what);
    return outcomes;
}

Status steer_members(const CtlOptions& options) {
    auto outcomes = OMX_VALUE(order_members(options.where, {options.verb, options.json}));
    bool prints_list = options.where.all && options.json;
    auto items = Json::array();
    for (const auto& [member, output] : outcomes) {
        if (output && !prints_list) fmt::print("{}", *output);
        auto error = output || output.error().what.empty() ? "it has failed" : output.error().what;
        items.append(output ? Json::parse(output->substr(0, output->find('\n')))
                            : Json::object({{"name", member}, {"error", error}}));
    }
    if (prints_list) fmt::print("{}", items.lines());
    return std::ranges::all_of(outcomes, [](auto& each) { return each.output.has_value(); }) ? Status() : fail("");
}

}  // namespace omx
