// Carries out the wishes of a node's owner, from `omxsup ctl` and the policy. It owns the modes and whether the node is
// open, and reaches the daemon only through its hooks.
#pragma once
#include "protocol/event/alarm.h"
#include "remote/daemon/admin/guest_list.h"
#include "remote/daemon/admin/node_config.h"
#include "remote/daemon/admin/owner_watch.h"
#include "remote/daemon/admin/policy_source.h"

namespace omx {

class NodeAdmin {
public:
    struct Hooks {
        std::function<std::vector<HostedJob>()> jobs;
        std::function<void(HomePid session)> expel;
        std::function<void(NodeModes, Closure)> publish;
        std::function<void()> reconfigure;
        std::function<Status()> try_sandbox;
    };
    NodeAdmin(Loop& loop, NodeConfig& config, Hooks hooks)
        : config_(config),
          hooks_(std::move(hooks)),
          policy_files_(loop),
          next_look_(loop, [this] { follow_rules(); }),
          next_check_(loop, [this] { check_sandbox(); }) {}

    void follow_rules();
    // It tries again from time to time while it fails.
    void check_sandbox();
    // Reloads the policy. It calls `instead`, if there is one, when no policy file has or ever had settings for the
    // node.
    void on_hang_up(std::function<void()> instead);

    [[nodiscard]] Status admit(const Visitor&) const;
    // By the policy's `allow` and `deny` alone.
    [[nodiscard]] Status allows(const Visitor&) const;
    // Only the answer to `reload` may come later.
    void on_command(std::string_view verb, uid_t user, std::function<void(NodeStatus)> answer);

private:
    Status reload(const LoadedPolicy&);
    [[nodiscard]] NodeStatus status_after(const Status& done, std::string_view verb) const;
    // For a user who is neither root nor the node's account.
    [[nodiscard]] Status permits(std::string_view verb, uid_t user) const;
    Status carry_out(std::string_view verb, std::optional<uid_t> user);
    [[nodiscard]] Closure by_owner() const { return modes_.block ? block_ : drains_ ? Closure::blocked : by_rules_; }
    [[nodiscard]] Closure closure() const { return has_sandbox_ ? by_owner() : Closure::no_sandbox; }

    NodeConfig& config_;
    Hooks hooks_;
    PolicySource policy_files_;
    NodeModes modes_;
    Closure block_ = Closure::blocked;  // Says whose the block is, while there is one.
    unsigned drains_ = 0;  // Commands that empty the node to stop it. They leave the switches to their owners.
    Closure by_rules_ = Closure::open;
    bool had_settings_ = false, has_sandbox_ = true;
    OwnerWatch owner_;
    Alarm next_look_, next_check_;
};

// `uid` is empty for a member's own job.
Visitor visitor_of(const std::string& host, std::optional<uint32_t> uid);

}  // namespace omx
