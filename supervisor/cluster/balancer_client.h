// A supervisor's connection to its machine's daemon. It reports the balanced processes and has proposals carried out.
#pragma once
#include "loader/dump/proc_view.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/event/alarm.h"
#include "supervisor/cluster/mover.h"
#include "supervisor/cluster/usage_sampler.h"

namespace omx {

class BalancerClient {
public:
    struct Hooks {
        std::function<std::vector<BalancedProcess>()> processes;
        std::function<uint64_t()> call_bytes;
        // Asks the node for a file of /proc. Returns the question's id, or 0 if the node cannot be asked now.
        std::function<uint64_t(HomePid, ProcFile)> ask_node;
        std::function<void()> drop_idle_link;
        std::function<JobRules()> rules;
    };
    BalancerClient(Loop&, MoverSetup, Hooks);

    // Without a daemon the message is dropped.
    void tell(const DaemonMessage& message) {
        if (channel_) channel_->send(message);
    }
    // False if that question was not ours.
    bool on_answer(uint64_t question, std::string_view text);
    // A new supervisor's link is idle until its process has been asked to leave.
    void link_has_been_used() { keep_link_until_ = 0; }
    // 0 if it is not known, or there is no daemon that could find a place for it.
    [[nodiscard]] uint64_t memory_of(HomePid pid) const { return channel_ ? sampler_.memory_of(pid) : 0; }
    [[nodiscard]] const std::string& daemon() const { return mover_.order.daemon; }

private:
    void tick();
    void connect();
    void ask_node(ProcFile);
    void on_message(const DaemonMessage&);

    Loop& loop_;
    MoverSetup mover_;
    Hooks hooks_;
    UsageSampler sampler_;
    std::optional<DaemonChannel> channel_;
    std::map<uint64_t, std::pair<HomePid, ProcFile>> questions_;
    double keep_link_until_;
    Alarm next_tick_{loop_, [this] { tick(); }};
};

}  // namespace omx
