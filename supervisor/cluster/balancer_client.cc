#include "supervisor/cluster/balancer_client.h"

#include <algorithm>

#include "protocol/base/monotonic.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kFirstTick{100}, kTick{400};
constexpr double kFirstAskS = 15;

}  // namespace

BalancerClient::BalancerClient(Loop& loop, MoverSetup mover, Hooks hooks)
    : loop_(loop),
      mover_(std::move(mover)),
      hooks_(std::move(hooks)),
      keep_link_until_(monotonic_seconds() + kFirstAskS) {
    next_tick_.ring_in(kFirstTick);
    connect();
}

void BalancerClient::tick() {
    next_tick_.ring_in(kTick);
    double now = monotonic_seconds();
    if (now >= keep_link_until_) hooks_.drop_idle_link();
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
    channel_->send({sampler_.report()});
}

void BalancerClient::connect() {
    if (auto socket = connect_to_daemon(daemon()))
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
    if (questions_.empty() && channel_) channel_->send({sampler_.report()});
    return true;
}

void BalancerClient::on_message(const DaemonMessage& message) {
    const auto* proposal = std::get_if<Proposal>(&message.body);
    if (!proposal || !channel_) return;
    auto all = hooks_.processes();  // One that has just started has not been sampled yet.
    auto found = std::ranges::find(all, HomePid(proposal->pid), &BalancedProcess::pid);
    const auto* process = found == all.end() ? nullptr : &*found;
    mover_.order.proposal = *proposal;
    mover_.order.options.rules = hooks_.rules();
    mover_.order.moves = process ? process->moves : 0;
    mover_.order.program = process ? process->program : "";
    auto started = process ? start_mover(mover_) : fail("it has ended");
    if (!started) channel_->send({MoveOutcome{.move = proposal->move, .error = started.error().what}});
    questions_.clear();  // A node that a process leaves may never answer.
}

}  // namespace omx
