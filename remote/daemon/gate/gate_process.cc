#include "remote/daemon/gate/gate_process.h"

#include "protocol/base/child_process.h"
#include "protocol/transport/descriptor_message.h"
#include "remote/base/node_log.h"
#include "remote/daemon/helpers/file_helper.h"

namespace omx {

Result<GateGreeting> GateProcess::start() {
    // The timers are made now, since a flood may leave no descriptor for them.
    if (!restart_.ring_in({}) || !retry_.ring_in({})) return fail_errno("no timer to watch the gate with");
    OMX_TRY(launch());
    return take_greeting();
}

Status GateProcess::launch() {
    auto [ours, its] = OMX_VALUE(make_socket_pair());
    // The daemon's stop signals stay blocked: the gate ends with the daemon, whose jobs may still need a way in.
    OMX_TRY(start_helper("omxsup-gate", {its.get()},
                         [&] { return run_gate(std::move(its), gossip_key_, keys_are_served_); }));
    gate_.watch(std::move(ours), [this] { has_greeted_ ? on_readable() : on_restarted(take_greeting()); });
    has_greeted_ = false;
    owes_reading_ = reading_.has_value();
    send_backlog();
    return {};
}

Result<GateGreeting> GateProcess::take_greeting() {
    auto message = receive_message(gate_.get());
    auto sent = message ? from_bytes<Result<GateGreeting>>(message->data) : std::nullopt;
    auto greeting = sent.value_or(fail("the gate has ended at its start"));
    has_greeted_ = greeting.has_value();
    if (!greeting) gate_.reset();
    return greeting;
}

void GateProcess::hand_over(UniqueFd socket) {
    constexpr size_t kMaxBacklog = 64;
    if (backlog_.size() >= kMaxBacklog) backlog_.erase(first_to_drop(backlog_));
    auto origin = origin_of(socket.get());
    backlog_.push_back({std::move(socket), origin});
    send_backlog();
}

void GateProcess::go_by(const KeyReading& reading) {
    reading_ = reading;
    owes_reading_ = true;
    send_backlog();
}

void GateProcess::send_backlog() {
    if (!gate_) return backlog_.clear();
    if (owes_reading_ && reading_) owes_reading_ = !send_long_message(gate_.get(), to_bytes(*reading_));
    while (!owes_reading_ && !backlog_.empty() &&
           send_message(gate_.get(), std::array{std::byte{}}, std::array{backlog_.front().socket.get()}))
        backlog_.pop_front();
    // A timer, because a writable socket still refuses while the user has too many descriptors in flight.
    if ((owes_reading_ || !backlog_.empty()) && !retry_.is_set()) retry_.ring_in(std::chrono::milliseconds(5));
}

void GateProcess::restart() {
    if (gate_) return;
    if (!keys_are_served_) return on_restarted(start());
    // A new gate reads the key, so its greeting waits for the server.
    if (auto launched = launch(); !launched) on_restarted(std::unexpected(launched.error()));
}

void GateProcess::on_restarted(const Result<GateGreeting>& started) {
    if (!started) node_log(started.error().what), restart_.ring_in(std::chrono::seconds(10));
}

void GateProcess::on_readable() {
    auto message = receive_message(gate_.get());
    // The pause keeps a stranger who could crash the gate from making the daemon fork at will.
    if (!message) {
        restart_.ring_in(std::chrono::seconds(1));
        return gate_.reset();
    }
    auto owner = from_bytes<JobOwner>(message->data);
    // The gate may have admitted it while the reading was on its way.
    if (owner && reading_ && is_revoked(reading_->revocations, owner->member)) return;
    if (owner && message->descriptors.size() == 2)
        on_member_({*owner, std::move(message->descriptors[0]), std::move(message->descriptors[1])});
}

}  // namespace omx
