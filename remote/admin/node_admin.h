// Carries out the wishes of a node's owner, from `omxsup ctl` and the policy. It owns the modes and whether the node is
// open, and reaches the daemon only through its hooks.
#pragma once
#include "protocol/event/alarm.h"
#include "remote/admin/guest_list.h"
#include "remote/admin/node_config.h"
#include "remote/admin/owner_watch.h"

namespace omx {

class NodeAdmin {
public:
    struct Hooks {
        std::function<std::vector<HostedJob>()> jobs;
        std::function<void(HomePid session)> expel;
        std::function<void(NodeModes, Closure)> publish;
        std::function<void()> reconfigure;
    };
    NodeAdmin(Loop& loop, NodeConfig& config, Hooks hooks)
        : config_(config), hooks_(std::move(hooks)), next_look_(loop, [this] { follow_rules(); }) {}

    void follow_rules();
    Status reload();
    // Whether a policy file has settings for the node now, or had some at any time.
    [[nodiscard]] bool has_settings() const;

    [[nodiscard]] Status admit(const Visitor&) const;
    // By the policy's `allow` and `deny` alone.
    [[nodiscard]] Status allows(const Visitor&) const;
    NodeStatus on_command(std::string_view verb, bool is_owner);

private:
    Status carry_out(std::string_view verb);
    [[nodiscard]] Closure closure() const { return modes_.block ? Closure::blocked : by_rules_; }

    NodeConfig& config_;
    Hooks hooks_;
    NodeModes modes_;
    Closure by_rules_ = Closure::open;
    bool had_settings_ = false;
    OwnerWatch owner_;
    Alarm next_look_;
};

// `uid` is empty for a member's own job.
Visitor visitor_of(const std::string& host, std::optional<uint32_t> uid);

}  // namespace omx
