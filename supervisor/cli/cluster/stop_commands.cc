// `omxsup cluster start`, `stop` and `destroy`.
#include <csignal>

#include "protocol/base/stderr.h"
#include "protocol/base/words.h"
#include "supervisor/base/os/terminal.h"
#include "supervisor/cli/cluster/member_commands.h"
#include "supervisor/cli/cluster/wait_notices.h"
#include "supervisor/cli/members/member_change.h"
#include "supervisor/cli/members/ssh_dialogue.h"

namespace omx {
namespace {

struct ChangeWords {
    const char* failure;
    const char* command;  // It makes the change on the machine itself.
};

// Makes one change on several members, and reports on each.
class ClusterChange {
public:
    ClusterChange(const KeyStore& store, const ClusterOptions& o, NodeChange::Action action, ChangeWords words)
        : store_(store),
          change_{action, o.end_guests ? StuckGuests::end : StuckGuests::keep},
          service_(o.service()),
          words_(words) {
        std::signal(SIGPIPE, SIG_IGN);
    }

    Status on_this_machine() {
        auto own = OMX_VALUE(store_.identity());
        const auto& name = own.admission.name;
        Result<std::string> phrase;
        WaitNotices().await(name, [&] { phrase = change_node(store_, service_, change_, progress_of(name)); });
        return report(name, phrase);
    }

    // Returns those on which it has succeeded. Machines that need a password are tried again, one at a time.
    std::vector<Admission> on_others(const ClusterAdmin& admin, const std::vector<Admission>& members) {
        std::vector<std::optional<Status>> results(members.size());
        auto attempt = [&](size_t index, bool may_prompt) {
            const auto& member = members[index];
            auto phrase = change_member(admin, member, {change_, service_, may_prompt, progress_of(member.name)});
            if (phrase || may_prompt || phrase.error().code != kLoginFailed)
                results[index] = report(member.name, phrase);
        };
        for_each_member(members, [&, cannot_prompt = !has_terminal()](size_t i) { attempt(i, cannot_prompt); });
        std::vector<Admission> changed;
        for (size_t index = 0; index < members.size(); index++) {
            if (!results[index]) {
                // Repeated notices would run into ssh's prompt.
                progress_of(members[index].name)("logging in again, in case it needs a password");
                attempt(index, true);
            }
            if (results[index].value_or(fail(""))) changed.push_back(members[index]);
        }
        return changed;
    }

    // This machine's node starts first and stops last, because it knows where the others are.
    Status on_named(const std::vector<std::string>& names) {
        if (names.empty() && !store_.has_cluster_key()) return on_this_machine();
        auto admin = OMX_VALUE(ClusterAdmin::open(store_));
        auto others = OMX_VALUE(admin.select(names));
        bool is_named = std::erase_if(others, [&](auto& member) { return admin.is_this_machine(member); }) > 0;
        bool starts = change_.action == NodeChange::Action::start;
        auto own = is_named && starts ? on_this_machine() : Status();
        bool has_changed_others = on_others(admin, others).size() == others.size();
        if (is_named && !starts && !has_changed_others && node_is_running())
            return fail(fmt::format(
                "this machine's node keeps running, so that you can try again; `omxsup cluster stop{} {}` "
                "stops it",
                service_ == ServiceKind::system ? " --system" : "", store_.identity().value().admission.name));
        if (is_named && !starts) own = on_this_machine();
        return has_changed_others || !own ? own : fail("");
    }

private:
    [[nodiscard]] Status report(const std::string& name, const Result<std::string>& phrase) const {
        if (phrase) return say_now(fmt::format("{} {}.", name, *phrase)), Status();
        auto remedy = is_login_failure(phrase.error())
                          ? fmt::format("; run `omxsup cluster {}{}` on that machine", words_.command,
                                        service_ == ServiceKind::system ? " --system" : "")
                          : "";
        print_to_stderr("omxsup: {} {}: {}{}\n", name, words_.failure, phrase.error().what, remedy);
        return fail("");
    }

    const KeyStore& store_;
    NodeChange change_;
    ServiceKind service_;
    ChangeWords words_;
};

Status confirm_destruction(size_t members, const ClusterOptions& o) {
    auto effect = fmt::format("this stops the nodes of {} and deletes all keys, the cluster key included",
                              counted(members, "member"));
    const char* guests = o.end_guests ? "Guests that cannot leave are ended" : "Guests go home first";
    return confirm_change(o, effect, fmt::format("{}. Destroy the cluster?", guests), "the cluster is left as it is");
}

}  // namespace

Status start_members(const KeyStore& store, const ClusterOptions& o) {
    return ClusterChange(store, o, NodeChange::Action::start, {"is not started", "start"}).on_named(o.machines);
}

Status stop_members(const KeyStore& store, const ClusterOptions& o) {
    return ClusterChange(store, o, NodeChange::Action::stop, {"is not stopped", "stop"}).on_named(o.machines);
}

// Members are forgotten instead of revoked, because a revocation would end their processes on the remaining nodes.
Status destroy_cluster(const KeyStore& store, const ClusterOptions& o) {
    auto admin = OMX_VALUE(ClusterAdmin::open(store));
    auto others = admin.members();
    OMX_TRY(confirm_destruction(others.size(), o));
    std::erase_if(others, [&](auto& member) { return admin.is_this_machine(member); });
    ClusterChange change(store, o, NodeChange::Action::leave, {"has not left", "leave"});
    auto gone = change.on_others(admin, others);
    for (const auto& member : gone) OMX_TRY(store.forget_member(member.member));
    if (auto left = others.size() - gone.size())
        return fail(
            fmt::format("the cluster key is kept, because {} other member{} left; run the command again, if need be "
                        "after giving one up with `omxsup cluster remove{} NAME`",
                        left, left == 1 ? " has not" : "s have not", o.system ? " --system" : ""));
    OMX_TRY(change.on_this_machine());
    say_now("The cluster is destroyed.");
    return {};
}

}  // namespace omx
