#include "remote/daemon/admin/node_admin.h"

#include "policy/files/accounts.h"
#include "protocol/base/clocks.h"
#include "remote/base/node_log.h"
#include "remote/daemon/main/session.h"

namespace omx {
namespace {

std::optional<uint32_t> uid_of(const std::string& name) { return Accounts::users().id_of(name); }

}  // namespace

Visitor visitor_of(const std::string& host, std::optional<uint32_t> uid) {
    return uid ? Visitor{host, std::to_string(*uid), Accounts::users().name_of(*uid)} : Visitor{host};
}

void NodeAdmin::follow_rules() {
    const auto& policy = config_.policy();
    std::vector<HomePid> sessions;
    for (const auto& job : hooks_.jobs()) sessions.push_back(job.session);
    auto before = std::exchange(by_rules_, closure_by(policy, owner_.look(policy, sessions, monotonic_seconds())));
    had_settings_ |= policy.has_node_rules();
    if (policy.has_node_rules()) next_look_.ring_in(std::chrono::seconds(1));
    if (by_rules_ == before) return;
    hooks_.publish(modes_, closure());
    if (by_rules_ == Closure::open) return node_log("its policy admits guests again");
    node_log(fmt::format("closed to guests: {}", describe(by_rules_)));
    for (auto session : sessions) hooks_.expel(session);
}

void NodeAdmin::check_sandbox() {
    auto tried = hooks_.try_sandbox();
    if (!tried) next_check_.ring_in(std::chrono::seconds(10));
    if (std::exchange(has_sandbox_, tried.has_value()) == tried.has_value()) return;
    node_log(tried ? "it can run guests now" : "it can run no guest: " + tried.error().what);
    if (tried) hooks_.reconfigure();
    hooks_.publish(modes_, closure());
}

Status NodeAdmin::reload(const LoadedPolicy& files) {
    if (auto loaded = config_.load(files); !loaded) {
        node_log("keeps its last good policy: " + loaded.error().what);
        return loaded;
    }
    hooks_.reconfigure();
    follow_rules();
    for (const auto& job : hooks_.jobs())
        if (!allows(job.visitor)) hooks_.expel(job.session);
    node_log("has reloaded its policy");
    return {};
}

void NodeAdmin::on_hang_up(std::function<void()> instead) {
    policy_files_.read([this, instead = std::move(instead)](const LoadedPolicy& files) {
        bool has_settings = had_settings_ || files.policy.has_node_rules() || !files.policy.mistake.empty();
        if (instead && !has_settings) return instead();
        std::ignore = reload(files);
    });
}

Status NodeAdmin::admit(const Visitor& visitor) const {
    // A session that can make no sandbox refuses with the cause.
    if (by_owner() != Closure::open) return fail(std::string(describe(by_owner())));
    return allows(visitor);
}

Status NodeAdmin::allows(const Visitor& visitor) const {
    if (admits(config_.policy(), visitor, uid_of)) return {};
    auto refusal = fmt::format("{} {}", kNotAdmitted, visitor.text());
    auto pattern = undecided_denial(config_.policy(), visitor, uid_of);
    if (pattern.empty()) return fail(refusal);
    return fail(
        fmt::format(R"({}: it finds no name for that uid, so deny = "{}" may mean it; its owner can write a uid )"
                    "in that rule, or repair its name service",
                    refusal, pattern));
}

Status NodeAdmin::permits(std::string_view verb, uid_t user) const {
    if (verb == "status") return {};
    if (verb != "expel" && verb != "block" && verb != "noblock")
        return fail("only root and the account that runs the node may do that");
    if (auto name = Accounts::users().name_of(user); !may_expel(config_.policy(), user, name))
        return fail(
            fmt::format("only root and the account that runs the node may do that; to let you, root can put "
                        R"(expellers = ["{}"] under [node] in /etc/omxsup/policy.toml and run `omxsup ctl reload`)",
                        name));
    if (verb == "noblock" && modes_.block && block_ == Closure::blocked)
        return fail("the administrator has blocked this node, so only root can open it again");
    return {};
}

void NodeAdmin::on_command(std::string_view verb, uid_t user, std::function<void(NodeStatus)> answer) {
    bool is_owner = user == geteuid() || user == 0;
    if (auto permitted = is_owner ? Status() : permits(verb, user); !permitted)
        return answer({.error = permitted.error().what});
    if (verb == "status" || verb == "guests") return answer(status_after({}, verb));
    if (verb != "reload")
        return answer(status_after(carry_out(verb, is_owner ? std::nullopt : std::optional(user)), verb));
    policy_files_.read([this, answer = std::move(answer)](const LoadedPolicy& files) {
        answer(status_after(reload(files), "reload"));
    });
}

NodeStatus NodeAdmin::status_after(const Status& done, std::string_view verb) const {
    if (!done) return {.error = done.error().what};
    NodeStatus status{.name = node_name(config_.options()), .modes = modes_, .closure = closure()};
    for (const auto& job : hooks_.jobs()) {
        status.jobs++;
        for (auto guest : guests_of(job)) {
            status.guests++;
            if (verb == "guests") status.rows.push_back(describe_guest(job, guest));
        }
    }
    return status;
}

Status NodeAdmin::carry_out(std::string_view verb, std::optional<uid_t> user) {
    const std::map<std::string_view, bool*> switches{{"block", &modes_.block},
                                                     {"expel", &modes_.block},
                                                     {"stay", &modes_.stay},
                                                     {"lstay", &modes_.lstay},
                                                     {"bring", &modes_.lstay},
                                                     {"quiet", &modes_.quiet},
                                                     {NodeCommand::kBlockAsUser, &modes_.block}};
    bool is_off = verb.starts_with("no");
    auto name = verb.substr(is_off ? 2 : 0);
    auto found = switches.find(name);
    if (name == "drain") {
        drains_ = is_off ? std::max(drains_, 1U) - 1 : drains_ + 1;
    } else if (found == switches.end()) {
        return fail(fmt::format("the node does not know '{}': restart it", verb));
    } else {
        bool is_roots = user ? modes_.block && block_ == Closure::blocked : verb != NodeCommand::kBlockAsUser;
        if (found->second == &modes_.block) block_ = is_roots ? Closure::blocked : Closure::blocked_by_user;
        *found->second = !is_off;
    }
    // A command that was killed cannot end its drain.
    if (verb == "noblock" && !user) drains_ = 0;
    node_log(user ? fmt::format("ctl {} by user {}", verb, *user) : fmt::format("ctl {}", verb));
    hooks_.publish(modes_, closure());
    if (verb == "expel" || verb == "drain")
        for (const auto& job : hooks_.jobs()) hooks_.expel(job.session);
    return {};
}

}  // namespace omx
