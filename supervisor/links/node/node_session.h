// Owns the state of the link to the job's node (up, silent, broken or down), its reconnection and the clock
// synchronisation. link_lost and too_much take the link down at once, and the ProcessDriver then sees to the guests. It
// calls higher layers only through its hooks.
#pragma once
#include <functional>
#include <optional>

#include "protocol/transport/link.h"
#include "supervisor/base/options/components.h"
#include "supervisor/links/node/node_finder.h"
#include "supervisor/links/node/reconnection.h"
#include "supervisor/links/node/revocation_watch.h"
#include "supervisor/links/node/silence_watch.h"

namespace omx {

struct NodeSessionDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    ProcessTable& table_;
    JobReport& report_;
};

class NodeSession : NodeSessionDeps {
public:
    using Clock = std::chrono::steady_clock;
    struct Hooks {
        std::function<bool()> hear_link;
        // Called several times a second while the node does not answer.
        std::function<void()> on_silence = [] {};
        // Whether giving the node up would cost only work, and no process.
        std::function<bool()> can_recover = [] { return false; };
    };

    NodeSession(const NodeSessionDeps& deps, Hooks hooks) : NodeSessionDeps(deps), hooks_(std::move(hooks)) {}

    void answer_first_questions(int link, const std::function<bool()>& hear, int questions);
    void watch_clocks();
    void tell_clocks();
    void link_lost(const Error&);
    void link_broke(const Error&);
    void prepare_to_rejoin();
    // Treats the node as dead, although it may only be cut off.
    void give_up(const Error& why);
    void too_much(std::string_view limit, uint64_t most, std::string_view what);
    // The link is given up for good. Processes that are on the node end with `last_words`. Only the first call counts.
    void go_down(const std::string& last_words);
    // Whether the link has gone down, and its guests have not been seen to yet.
    bool has_unhandled_loss() const { return has_unhandled_loss_; }
    void mark_loss_handled() { has_unhandled_loss_ = false; }
    // Only after go_down.
    void close_link();
    bool is_up() const { return link_up_; }
    // The address is as it was given, or in numbers.
    bool leads_to(const std::string& address) const;
    bool is_broken() const { return broken_.has_value(); }
    SilenceWatch& silence() { return silence_; }
    const std::string& last_words() const { return line_of_each_; }
    // For a query about /proc. The lower half is free for the id of the thread that asks.
    uint64_t new_query_id() { return ++last_query_ << 32; }
    void tell_clocks_every(Clock::duration period) {
        if (Clock::now() - clocks_told_ > period) tell_clocks();
    }

private:
    void go_on_over(std::unique_ptr<Channel>, uint64_t frames_there);
    void look_at_address();
    void on_node_found(const Endpoint&);
    SilenceWatch::Hooks silence_hooks();
    SilenceWatch::Interest interest_in_node() const;
    void on_silence(std::chrono::milliseconds length);
    void on_end_of_silence(std::string_view news);
    // Empty if no process waits for the node.
    std::string what_waits() const;
    std::string when_given_up(std::chrono::milliseconds silence) const;

    Hooks hooks_;

    bool link_up_ = link_.fd() >= 0;  // Also while it is broken.
    std::optional<Error> broken_;     // Why its connection has ended, until it is reconnected.
    std::optional<Reconnection> reconnection_;
    std::optional<AddressWatch> addresses_;
    RevocationWatch revocation_{loop_, link_, [this] { link_lost({"it has been removed from the cluster"}); }};
    NodeFinder finder_{loop_, link_, {[this] { return is_broken(); }, [this](auto& at) { on_node_found(at); }}};
    SilenceWatch silence_{loop_, link_, silence_hooks()};
    // Who has been told of the present silence.
    enum class Told : uint8_t { nobody, terminal, everybody } told_ = Told::nobody;
    bool has_unhandled_loss_ = false;
    std::string line_of_each_;
    Clock::time_point clocks_told_ = Clock::now();
    UniqueFd clock_set_;  // Readable when CLOCK_REALTIME has been set.
    uint64_t last_query_ = 0;
};

}  // namespace omx
