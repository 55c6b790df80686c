// `omxsup cluster add` and `upgrade`, which reach machines by ssh.
#include <csignal>

#include "protocol/base/stderr.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/transport/tunnel_address.h"
#include "protocol/transport/udp_address.h"
#include "supervisor/cli/cluster/member_commands.h"
#include "supervisor/cli/members/cluster_admin.h"
#include "supervisor/cli/members/ssh_enrolment.h"
#include "supervisor/cli/service/installed_program.h"
#include "supervisor/cli/service/node_drain.h"
#include "supervisor/cli/service/node_restart.h"
#include "supervisor/cli/service/node_trial.h"
#include "supervisor/links/ssh/ssh_session.h"

namespace omx {
namespace {

AddOptions options_for(const KeyStore& store, const ClusterOptions& o) {
    std::signal(SIGPIPE, SIG_IGN);
    if (!o.system) bind_unit_to_this_machine();
    auto nodes = nodes_of_cluster();
    auto own = nodes && !nodes->empty() ? Address::parse(nodes->front().address) : fail("");
    return {.service = o.service(), .port = own ? own->port : store.port().value_or(kDefaultPort)};
}

Status add_one(const KeyStore& store, const std::string& machine, AddOptions options, bool forces) {
    std::string remark;
    options.on_progress = progress_of(machine);
    options.check = [&](const AddedMachine& added) -> Status {
        if (added.admission.role != MemberRole::node || added.address.empty()) return {};
        OMX_TRY(store.add_address(added.address));  // So this machine's node calls it, too.
        auto tried = try_out_node(added.address);
        if (!tried && !forces) return fail(tried.error().what + (added.is_new ? " (--force admits it anyway)" : ""));
        remark = tried ? *tried : tried.error().what;
        return {};
    };
    auto added = OMX_VALUE(add_over_ssh(store, is_ssh_place(machine) ? machine : "ssh://" + machine, options));
    say_now(fmt::format("Added {} with key {}. Its node runs {}.{}", added.admission.name,
                        fingerprint(added.admission.member), added.runs,
                        remark.empty() ? "" : fmt::format("\nBut {}.", remark)));
    return {};
}

Result<std::string> upgrade_one(const KeyStore& store, const ClusterAdmin& admin, const Admission& member,
                                AddOptions options) {
    if (admin.is_this_machine(member)) {
        auto pid = daemon_pid(own_daemon_socket_name());
        if (pid && runs_this_program(*pid)) return "already";
        auto runs = restart_node_service(options.service, progress_of(member.name));
        return runs || runs.error().code == kGuestsRemain ? runs
                                                          : std::unexpected(Error{runs.error().what, kNodeFailed});
    }
    options.member = member.member;
    options.restart = AddOptions::Restart::if_different;
    options.on_progress = progress_of(member.name);
    auto places = admin.logins_of(member, options.service);
    auto added = add_over_ssh(store, places.front(), options);
    if (!added && is_login_failure(added.error()) && places.size() > 1)
        added = add_over_ssh(store, places.back(), options);
    if (added) return added->runs;
    if (added.error().code == kNodeFailed || added.error().code == kGuestsRemain) return std::unexpected(added.error());
    return fail(added.error().what + "; to log in another way, run `omxsup cluster add --restart USER@HOST`");
}

// What has kept one node from starting is likely to hit the next one too.
Status stop_restarting(size_t machines_left) {
    if (machines_left == 0) return fail("");
    return fail(fmt::format("stopping here, with {} untouched; correct that, and run the command again",
                            counted(machines_left, "more machine")));
}

}  // namespace

// Prompts would get each other's answers. So machines that need one are tried again afterwards, one at a time.
Status add_members(const KeyStore& store, const ClusterOptions& o) {
    OMX_TRY(store.cluster_key());
    auto options = options_for(store, o);
    options.role = o.role();
    options.restart = o.restart ? AddOptions::Restart::always : AddOptions::Restart::never;
    std::vector<std::optional<Status>> results(o.machines.size());
    auto add = [&](size_t index) {
        auto added = add_one(store, o.machines[index], options, o.force);
        if (!added && added.error().code == kLoginFailed && !options.may_prompt) return;
        if (!added) print_to_stderr("omxsup: can't add {}: {}\n", printable(o.machines[index]), added.error().what);
        results[index] = added;
    };
    if (o.machines.size() > 1 && !o.restart) {
        options.may_prompt = !has_terminal();
        if (isatty(STDERR_FILENO)) print_to_stderr("omxsup: adding {} machines\n", o.machines.size());
        for_each_at_once(o.machines.size(), add);
        options.may_prompt = true;
    }
    for (size_t index = 0; index < results.size(); index++) {
        const auto& result = results[index];
        if (!result) add(index);
        if (o.restart && result && !*result && result->error().code == kNodeFailed)
            return stop_restarting(results.size() - index - 1);
    }
    return std::ranges::all_of(results, [](auto& result) { return result && *result; }) ? Status() : fail("");
}

Status upgrade_members(const KeyStore& store, const ClusterOptions& o) {
    const auto admin = OMX_VALUE(ClusterAdmin::open(store));
    const auto members = OMX_VALUE(admin.select(o.machines));
    auto options = options_for(store, o);
    size_t done = 0, failures = 0;
    for (const auto& member : members) {
        auto step = fmt::format("[{}/{}] {}", ++done, members.size(), member.name);
        auto runs = upgrade_one(store, admin, member, options);
        if (!runs)
            failures++, print_to_stderr("omxsup: {} is not upgraded: {}\n", step, runs.error().what);
        else
            say_now(*runs == "already" ? step + " is up to date."
                                       : fmt::format("{} is upgraded. Its node runs {}.", step, *runs));
        if (!runs && runs.error().code == kNodeFailed) return stop_restarting(members.size() - done);
    }
    return failures == 0 ? Status() : fail("");
}

}  // namespace omx
