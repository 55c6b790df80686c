#include "supervisor/cluster/balancer_client.h"

#include <algorithm>

#include "protocol/base/monotonic.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kFirstTick{100}, kTick{400};

}  // namespace

BalancerClient::BalancerClient(Loop& loop, std::string daemon, Hooks hooks)
    : loop_(loop), daemon_(std::move(daemon)), hooks_(std::move(hooks)) {
    next_tick_.ring_in(kFirstTick);
    connect();
}

void BalancerClient::tick() {
    next_tick_.ring_in(kTick);
    double now = monotonic_seconds();
    if (!channel_) connect();
    if (!channel_) return;  // The job goes on where it is until a daemon is back.
    sampler_.update(hooks_.processes(), hooks_.call_bytes(), now);
    bool regroups = sampler_.take_regrouping_turn(now);
    auto remote = sampler_.remote_processes();
    // A node that has not answered gets no more questions, and does not hold up the report.
    std::erase_if(questions_, [&](auto& each) { return !std::ranges::binary_search(remote, each.second.first); });
    if (questions_.empty() && !remote.empty()) {
        if (regroups && remote.size() > 1) ask_node(ProcFile::maps);
        ask_node(ProcFile::stat);
        if (!questions_.empty()) return;
    }
    send_report();
}

void BalancerClient::send_report() {
    auto report = sampler_.report();
    tell({report});
    hooks_.on_sampled(report);
}

void BalancerClient::connect() {
    if (auto socket = connect_to_daemon(daemon_))
        channel_.emplace(std::move(*socket), loop_, std::bind_front(&BalancerClient::on_message, this),
                         [this] { channel_.reset(); });
}

void BalancerClient::ask_node(ProcFile file) {
    for (auto pid : sampler_.remote_processes())
        if (auto question = hooks_.ask_node(pid, file)) questions_[question] = {pid, file};
}

bool BalancerClient::on_answer(uint64_t question, std::string_view text) {
    auto asked = questions_.extract(question);
    if (!asked) return false;
    auto [pid, file] = asked.mapped();
    if (file == ProcFile::maps)
        sampler_.on_remote_maps(pid, text);
    else
        sampler_.on_remote_stat(pid, text, monotonic_seconds());
    if (questions_.empty()) send_report();
    return true;
}

void BalancerClient::on_message(const DaemonMessage& message) {
    const auto* proposal = std::get_if<Proposal>(&message.body);
    if (!proposal || !channel_) return;
    hooks_.on_proposal(*proposal);
    questions_.clear();  // A node that a process leaves may never answer.
}

}  // namespace omx
