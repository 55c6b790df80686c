#include "supervisor/cluster/slot_client.h"

#include "protocol/base/monotonic.h"
#include "protocol/security/hex.h"

namespace omx {
namespace {

constexpr double kPeakS = 1.5, kReconnectS = 2;

}  // namespace

bool SlotClient::want(float tasks, const PlacementRules& rules, double now) {
    bool has_other_rules = to_bytes(rules) != to_bytes(rules_);
    if (has_other_rules) rules_ = rules;
    peak_ = std::max(peak_, tasks);
    wanted_at_ = now;
    if (!awaits_grant_ && (peak_ > asked_for_ + 0.5F || has_other_rules || !slots_.grant())) ask(now);
    return awaits_grant_;
}

void SlotClient::tick(double now) {
    if (wanted_at_ == 0 || awaits_grant_) return;
    if (now - peak_since_ > kPeakS) former_peak_ = std::exchange(peak_, 0.0F), peak_since_ = now;
    ask(now);
    // The next task must not go by an old grant.
    if (asked_for_ < 0.5F && now - wanted_at_ > 2 * kPeakS) wanted_at_ = 0;
}

void SlotClient::ask(double now) {
    if (!channel_ && now >= next_connection_) {
        next_connection_ = now + kReconnectS;
        if (auto socket = connect_to_daemon(daemon_))
            channel_.emplace(std::move(*socket), loop_, std::bind_front(&SlotClient::on_message, this), [this] {
                channel_.reset();
                slots_ = {};
                awaits_grant_ = false;
                hooks_.on_grant();
            });
    }
    if (!channel_) return;
    auto request = hooks_.present_use();
    asked_for_ = request.tasks = std::max({request.tasks, peak_, former_peak_});
    request.rules = rules_;
    awaits_grant_ = true;
    channel_->send({std::move(request)});
}

void SlotClient::on_message(const DaemonMessage& message) {
    const auto* grant = std::get_if<SlotGrant>(&message.body);
    if (!grant) return;
    awaits_grant_ = false;
    if (wanted_at_ > 0)
        slots_.replace(*grant);
    else
        slots_ = {};
    // More tasks may have started while the request was under way.
    if (peak_ > asked_for_ + 0.5F) ask(monotonic_seconds());
    hooks_.on_grant();
}

}  // namespace omx
