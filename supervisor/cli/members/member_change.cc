#include "supervisor/cli/members/member_change.h"

#include <iostream>

#include "protocol/security/hex.h"
#include "remote/daemon/main/ssh_node.h"
#include "supervisor/cli/members/ssh_dialogue.h"
#include "supervisor/cli/service/system_setup.h"

namespace omx {
namespace {

using ChangeAction = NodeChange::Action;

struct OrderedChange {
    std::string_view verb;
    NodeChange change;
};
constexpr std::array<OrderedChange, 4> kOrderedChanges{
    {{AdminOrder::kStop, {ChangeAction::stop, StuckGuests::keep}},
     {AdminOrder::kForcedStop, {ChangeAction::stop, StuckGuests::end}},
     {AdminOrder::kLeave, {ChangeAction::leave, StuckGuests::keep}},
     {AdminOrder::kForcedLeave, {ChangeAction::leave, StuckGuests::end}}}};

// None if its node takes no such order.
std::optional<Result<std::string>> change_by_order(const ClusterAdmin& admin, const Admission& member,
                                                   const MemberChange& how) {
    const auto* ordered = std::ranges::find(kOrderedChanges, how.change, &OrderedChange::change);
    if (ordered == kOrderedChanges.end()) return std::nullopt;
    std::string failure = "the command has failed there";
    bool has_keys = true;
    auto done = admin.order(member, {std::string(ordered->verb)}, [&](char kind, std::string_view line) {
        if (kind != kAdminOutput)
            failure = line;
        else if (line == kKeysAreDeleted)
            has_keys = false;
        else if (!line.empty())
            how.on_progress(std::string(line));
    });
    bool is_cut_off = !done && done.error().code == kOrderIsCutOff;
    if (how.change.action == ChangeAction::stop && (done || (is_cut_off && admin.is_down(member)))) return kIsStopped;
    if (!has_keys && how.service == ServiceKind::system)
        return fmt::format("{}. If systemd starts its node, run `systemctl disable omxsup` there as root", kHasLeft);
    if (!has_keys) return kHasLeft;
    if (done) return fail(failure);
    if (done.error().what.empty()) return fail(failure);
    return std::nullopt;
}

Result<std::string> change_by_ssh(const std::string& place, const Admission& member, const MemberChange& how) {
    SshSession ssh;
    auto login = OMX_VALUE(log_in_by_ssh(ssh, place, kSshChange, how.service, how.may_prompt));
    OMX_TRY(ssh.send_line(to_hex(SshChangeRequest{.member = member.member, .change = how.change}), login));
    login.prompts = true;  // Its guests may need any time to go home.
    auto phrase = next_ssh_answer(ssh, login, how.on_progress);
    ssh.end(std::chrono::seconds(1));
    return phrase ? Result<std::string>(printable(*phrase)) : fail(phrase.error().what);
}

Status serve_ssh_change(ServiceKind kind) {
    std::string line;
    auto request = std::getline(std::cin, line) ? from_hex<SshChangeRequest>(line) : std::nullopt;
    if (!request || request->version != SshChangeRequest::kVersion)
        return fail("the omxsup that is installed there does not understand the request");
    const auto store = OMX_VALUE(open_keys(kind));
    auto own = store.identity();
    if (!own || own->admission.member != request->member)
        return fail("that account does not have the member's key; if it has left, run `omxsup cluster remove` for it");
    auto phrase = OMX_VALUE(change_node(store, kind, request->change, tell_progress_by_ssh));
    say_to_tunnel(phrase);
    return {};
}

}  // namespace

Result<std::string> change_member(const ClusterAdmin& admin, const Admission& member, const MemberChange& how) {
    // Only root can remove the unit of a system service, and an order runs under the service's account.
    bool prefers_ssh = how.change.action == ChangeAction::leave && how.service == ServiceKind::system;
    if (auto done = prefers_ssh ? std::nullopt : change_by_order(admin, member, how)) return *done;
    Result<std::string> outcome;
    for (const auto& place : admin.logins_of(member, how.service)) {
        outcome = change_by_ssh(place, member, how);
        if (outcome || !is_login_failure(outcome.error())) return outcome;
    }
    bool is_last_attempt = how.may_prompt || (!outcome && outcome.error().code == kLoginTimedOut);
    if (auto done = prefers_ssh && is_last_attempt ? change_by_order(admin, member, how) : std::nullopt) return *done;
    if (how.change.action == ChangeAction::stop && admin.is_down(member)) return kIsStoppedAlready;
    return outcome;
}

int ssh_change_main(std::string_view service) { return serve_ssh_dialogue(service, serve_ssh_change); }

std::optional<NodeChange> change_ordered_by(std::string_view verb) {
    const auto* ordered = std::ranges::find(kOrderedChanges, verb, &OrderedChange::verb);
    return ordered == kOrderedChanges.end() ? std::nullopt : std::optional(ordered->change);
}

}  // namespace omx
