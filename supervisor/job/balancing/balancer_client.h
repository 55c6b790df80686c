// A supervisor's connection to its machine's daemon. It reports the balanced processes, and receives proposals.
#pragma once
#include "loader/dump/proc_view.h"
#include "protocol/cluster/daemon_client.h"
#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/job/balancing/usage_sampler.h"

namespace omx {

class BalancerClient {
public:
    struct Hooks {
        std::function<std::vector<BalancedProcess>()> processes;
        std::function<uint64_t()> call_bytes;
        // Asks the node for a file of /proc. Returns the question's id, or 0 if the node cannot be asked now.
        std::function<uint64_t(HomePid, ProcFile)> ask_node;
        std::function<void(double seconds)> on_echo;
        std::function<void(const Report&, const ReportDetails&)> on_sampled;
        std::function<void(const Proposal&)> on_proposal;
    };
    BalancerClient(Loop&, std::string daemon, GuestActivity&, Hooks);

    // Without a daemon the message is dropped.
    void tell(const DaemonMessage& message) { channel_.send(message); }
    // False if that question was not ours.
    bool on_answer(uint64_t question, std::string_view text, uint32_t traps);
    // 0 if it is not known, or there is no daemon that could find a place for it.
    [[nodiscard]] uint64_t memory_of(HomePid pid) const {
        return channel_.is_connected() ? sampler_.memory_of(pid) : 0;
    }

private:
    void tick();
    void send_report();
    void add_pipes(const Report&, ReportDetails&);
    void ask_about_active_guests(bool regroups);
    // Whether the guest's file may differ from the last answer.
    [[nodiscard]] bool may_have_changed(HomePid, ProcFile) const;
    void ask_node(HomePid, ProcFile);
    void on_message(const DaemonMessage&);

    Loop& loop_;
    std::string daemon_;
    GuestActivity& activity_;
    Hooks hooks_;
    UsageSampler sampler_;
    std::map<std::pair<int32_t, std::string>, StagePipes> pipes_;  // By pid and program.
    DaemonClient channel_{loop_, std::bind_front(&BalancerClient::on_message, this)};
    std::optional<double> asked_;  // Until the first answer.
    uint64_t told_bytes_ = 0;
    float told_cpu_s_ = 0;
    std::map<uint64_t, std::pair<HomePid, ProcFile>> questions_;
    std::map<std::pair<HomePid, ProcFile>, double> answered_;  // When the query of the last answer was sent.
    double round_began_ = 0;
    bool awaits_activity_ = false;
    Alarm next_tick_{loop_, [this] { tick(); }};
};

}  // namespace omx
