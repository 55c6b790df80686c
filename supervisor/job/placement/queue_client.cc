#include "supervisor/job/placement/queue_client.h"

#include "loader/os/scheduling.h"
#include "protocol/base/clocks.h"

namespace omx {

QueueClient::QueueClient(Loop& loop, const std::string& daemon, Hooks hooks)
    : daemon_(daemon),
      hooks_(std::move(hooks)),
      channel_(
          loop,
          [this](const DaemonMessage& message) {
              heard_ = monotonic_seconds();
              if (const auto* verdict = std::get_if<TaskVerdict>(&message.body)) on_verdict(*verdict);
              if (std::holds_alternative<DaemonGreeting>(message.body)) set_has_daemon(true);
          },
          [this] { set_has_daemon(false); }),
      passing_(loop, [this] { pass_on_verdicts(); }) {}

void QueueClient::ask(TaskRequest request) {
    // The first request does not wait for a sign of life.
    if (serial_ == 0) channel_.connect(daemon_);
    if (!channel_.is_connected()) set_has_daemon(false);
    HomePid pid(request.pid);
    request.serial = ++serial_;
    forget(pid);
    if (request.has_begun)
        at_home_[pid] = request;
    else
        held_[pid] = {.request = request, .asked = monotonic_seconds()};
    bool needs_memory = !request.has_begun || told_memory_.total == 0;
    send({.requests = {std::move(request)}, .memory = needs_memory ? measure_memory() : JobMemory()});
}

void QueueClient::renew(TaskRequest request) {
    auto& ticket = held_.at(HomePid(request.pid));
    request.serial = ticket.request.serial;
    ticket.request = request;
    send({.requests = {std::move(request)}});
}

void QueueClient::follow_verdict(HomePid pid) {
    auto ticket = std::move(held_.at(pid));
    held_.erase(pid);
    ticket.request.has_begun = true;
    if (ticket.verdict && ticket.verdict->node.empty()) at_home_[pid] = std::move(ticket.request);
}

void QueueClient::override_verdict(HomePid pid) {
    auto request = held_.at(pid).request;
    request.has_begun = true;
    ask(std::move(request));
}

// The task may have been too short for the queue to have measured it, so only the new figure shows its memory.
void QueueClient::end(HomePid pid) {
    forget(pid);
    if (serial_ > 0) send({.ended = {pid.value}, .memory = held_.empty() ? JobMemory() : measure_memory()});
}

JobMemory QueueClient::measure_memory() {
    measured_ = monotonic_seconds();
    auto status = memory_status(held_.empty() ? HomePid(getpid()) : held_.begin()->first);
    return {static_cast<float>(status.total), static_cast<float>(status.available),
            static_cast<float>(status.free_swap), status.domain};
}

void QueueClient::look(std::vector<int32_t> asleep) {
    constexpr double kAnswerS = 2, kHeartbeatS = 5, kMeasureEveryS = 0.02;
    double now = monotonic_seconds();
    if (!stand_in_) {
        auto is_overdue = [&](const auto& each) {
            return now - std::max(each.second.asked, heard_) > (each.second.verdict ? kHeartbeatS : 0) + kAnswerS;
        };
        if (std::ranges::any_of(held_, is_overdue)) {
            channel_.close();
            return set_has_daemon(false);
        }
        if (now - heard_ > kHeartbeatS / 2) channel_.send({DaemonGreeting{}});
    }
    if (asleep.empty() && !stand_in_ && now - measured_ < kMeasureEveryS) return;
    auto memory = measure_memory();
    bool has_changed = std::abs(memory.available - told_memory_.available) > std::max(kMib, memory.available / 100);
    if (has_changed || !asleep.empty() || stand_in_) send({.asleep = std::move(asleep), .memory = memory});
}

void QueueClient::on_sampled(const Report& report, const ReportDetails& details) {
    if (!stand_in_) return;
    stand_in_->on_report(report, details, monotonic_seconds());
    if (channel_.connect(daemon_)) channel_.send({DaemonGreeting{}});
}

void QueueClient::send(TaskNews news) {
    if (news.memory.total > 0) told_memory_ = news.memory;
    if (!stand_in_) {
        news.barred = hooks_.barred();
        return channel_.send({std::move(news)});
    }
    for (auto& decision : stand_in_->serve(news, monotonic_seconds())) {
        auto& verdict = verdicts_.emplace_back(std::move(decision.verdict));
        if (verdict.bottleneck != Bottleneck::memory) verdict.bottleneck = Bottleneck::rules;
        if (!verdict.waits) verdict.reason = "home's daemon was gone, silent or of a release before 0.4";
    }
    if (!verdicts_.empty()) passing_.ring_in({});
}

void QueueClient::set_has_daemon(bool has_daemon) {
    heard_ = monotonic_seconds();
    if (has_daemon == !stand_in_) return;
    auto cpus = std::max<size_t>(1, allowed_cpus().size());
    stand_in_ = has_daemon ? nullptr : std::make_unique<StandInQueue>(static_cast<float>(cpus));
    repeat_all();
}

void QueueClient::repeat_all() {
    send({.memory = measure_memory()});
    for (const auto& [pid, request] : at_home_) send({.requests = {request}});
    for (auto& [pid, ticket] : held_) {
        ticket.request.serial = ++serial_;
        ticket.verdict.reset();
        send({.requests = {ticket.request}});
    }
}

void QueueClient::on_verdict(const TaskVerdict& verdict) {
    auto ticket = held_.find(HomePid(verdict.pid));
    if (ticket == held_.end() || ticket->second.request.serial != verdict.serial) return;
    ticket->second.verdict = verdict;
    hooks_.on_verdict(HomePid(verdict.pid));
}

void QueueClient::pass_on_verdicts() {
    for (const auto& verdict : std::exchange(verdicts_, {})) on_verdict(verdict);
}

}  // namespace omx
