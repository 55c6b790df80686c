#include "supervisor/process/state/deputy_call.h"

#include <sys/syscall.h>

namespace omx {

namespace {

constexpr uint32_t kNoCall = UINT16_MAX;

uint32_t number_of(const QueuedCall& call) {
    auto head = peek_call(View(call.body));
    return head ? head->nr : kNoCall;
}

// Without the record there is nothing to go on with, so this is more than a violation.
template <class Record>
Record& existing(std::optional<Record>& record) {
    if (!record) check_failed(__FILE__, __LINE__, "record", "changing a call that a deputy does not have");
    return *record;
}

template <class Record>
Record take(std::optional<Record>& record) {
    Record taken = std::move(existing(record));
    record.reset();
    return taken;
}

bool may_follow(DeputyCall::State from, DeputyCall::State to) {
    using enum DeputyCall::State;
    auto is_one_of = [from](auto... allowed) { return ((from == allowed) || ...); };
    switch (to) {
        case unborn:
            return false;
        case preparing:
            return is_one_of(unborn, home, resting);
        case idle:
        case home:
            return is_one_of(unborn, preparing, calling, resting);
        case calling:
            return from == idle;
        case resting:
            return is_one_of(preparing, home);
        case ended:
            return true;
    }
    return false;
}

// Nothing brings back a thread that has ended.
void enter(HomeTid tid, DeputyCall::State& state, DeputyCall::State next) {
    if (!may_follow(state, next)) record_event(FlightEvent::violation, tid.value, kNoCall);
    if (state != DeputyCall::State::ended) state = next;
}

}  // namespace

void DeputyCall::note(FlightEvent event) const {
    record_event(event, tid_.value, active_ ? active_->call.nr : kNoCall);
}

void DeputyCall::expect(bool condition) const {
    if (!condition) note(FlightEvent::violation);
}

ActiveCall& DeputyCall::current() { return existing(active_); }

void DeputyCall::prepare() {
    expect(!active_);
    enter(tid_, state_, State::preparing);
    record_event(FlightEvent::thread_prepare, tid_.value);
}

void DeputyCall::become_ready() {
    expect(!active_);
    enter(tid_, state_, State::idle);
    record_event(FlightEvent::thread_ready, tid_.value);
}

void DeputyCall::run_at_home() {
    expect(!has_guest_call() && !aside_);
    active_.reset();
    if (is_at_home()) return;
    enter(tid_, state_, State::home);
    record_event(FlightEvent::thread_resume, tid_.value);
}

void DeputyCall::rest() {
    expect(!active_);
    enter(tid_, state_, State::resting);
    record_event(FlightEvent::thread_rest, tid_.value);
}

void DeputyCall::end() {
    enter(tid_, state_, State::ended);
    record_event(FlightEvent::thread_end, tid_.value);
}

DeputyCall::Repetition DeputyCall::recognise(const CallHead& head, const CallOrigin& from, bool is_migrating) {
    aside_.reset();  // The guest has left that call, or it would not make another.
    if (kept_ && !is_migrating && kept_->nr == head.nr && kept_->args == head.args) {
        if (!kept_->restart) return Repetition::finished;
        kept_.reset();
        return Repetition::none;
    }
    if (!has_guest_call() || !current().made_again) return Repetition::none;
    auto& active = current();
    if (active.call.nr != head.nr || active.call.guest != head.args) return Repetition::handler;
    active.from = from;
    active.made_again = false;
    return Repetition::running;
}

DeputyCall::Admission DeputyCall::admission(uint32_t nr, bool is_held_up) const {
    if (is_idle() && !has_guest_call() && !is_held_up) return Admission::start;
    if (queued_) return nr == SYS_clone ? Admission::retry : Admission::conflict;
    // A guest does not wait for a clone that its node has asked for in advance.
    return has_guest_call() && active()->call.nr != SYS_clone ? Admission::conflict : Admission::queue;
}

DeputyCall::Readiness DeputyCall::readiness_to_move() const {
    if (is_given_back() || has_errand()) return Readiness::busy;
    return is_idle() && !active_ ? Readiness::free : Readiness::in_call;
}

void DeputyCall::queue(const CallOrigin& from, View body) {
    expect(!queued_);
    const auto& queued = queued_.emplace(QueuedCall{from, Bytes(body.begin(), body.end())});
    record_event(FlightEvent::call_queue, tid_.value, number_of(queued));
}

QueuedCall DeputyCall::take_queued() { return take(queued_); }

void DeputyCall::drop_queued() {
    if (queued_) record_event(FlightEvent::call_drop, tid_.value, number_of(take(queued_)));
}

void DeputyCall::begin(ActiveCall call) {
    expect(is_idle() && !has_guest_call());
    active_ = std::move(call);
}

void DeputyCall::begin_errand() {
    expect(!has_guest_call());
    active_.emplace();
}

void DeputyCall::post(uint32_t last_nr) {
    expect(is_idle() && active_);
    enter(tid_, state_, State::calling);
    if (has_guest_call())
        note(FlightEvent::call_post);
    else
        record_event(FlightEvent::errand_post, tid_.value, last_nr);
}

void DeputyCall::finish() {
    expect(is_posted());
    enter(tid_, state_, State::idle);
    if (has_guest_call())
        note(FlightEvent::call_finish);
    else
        record_event(FlightEvent::errand_finish, tid_.value);
}

void DeputyCall::end_errand() {
    expect(!has_guest_call());
    active_.reset();
}

void DeputyCall::interrupt(uint16_t restart) {
    current().restart = restart;
    note(FlightEvent::call_interrupt);
}

void DeputyCall::note_wake_up(uint16_t restart) { current().woken = restart; }
void DeputyCall::note_written(uint64_t bytes) { current().written += bytes; }
void DeputyCall::note_deadline(std::chrono::steady_clock::time_point deadline) { current().over_at = deadline; }
void DeputyCall::note_time_out(std::chrono::nanoseconds original) { current().given = original; }
void DeputyCall::repost() { current().guest_op = 0; }

void DeputyCall::note_child(HomeTid child) {
    if (active_) active_->made = child;
}

void DeputyCall::step_aside(const SlotOp& op, uint16_t restart) {
    expect(runs_guest_call() && !aside_);
    note(FlightEvent::call_step_aside);
    aside_.emplace(AsideCall{take(active_), op}).call.restart = restart;
    enter(tid_, state_, State::idle);
}

SlotOp DeputyCall::take_up() {
    expect(is_idle() && !has_guest_call());
    auto [call, op] = take(aside_);
    call.guest_op = 0;
    call.restart = 0;
    active_ = std::move(call);
    note(FlightEvent::call_take_up);
    return op;
}

bool DeputyCall::give_back(uint64_t id) {
    if (queued_ && queued_->from.id == id)
        queued_.reset();
    else if (active_ && active_->from.id == id)
        active_->in_vain = true;
    else
        return false;
    record_event(FlightEvent::call_give_back, tid_.value, SYS_clone);
    return true;
}

void DeputyCall::outlive_migration() {
    expect(has_guest_call());
    current().made_again = true;
}

ActiveCall DeputyCall::withdraw() {
    expect(is_idle());
    return take(active_);
}

void DeputyCall::abandon() {
    if (has_guest_call()) note(FlightEvent::call_drop);
    active_.reset();
    held_reply_.reset();
    if (is_posted()) enter(tid_, state_, State::idle);
}

void DeputyCall::hold_reply(const ReplyHead& head) {
    expect(is_idle() && has_guest_call());
    held_reply_ = head;
    note(FlightEvent::call_hold_reply);
}

std::optional<ReplyHead> DeputyCall::release_reply() { return std::exchange(held_reply_, std::nullopt); }

ActiveCall DeputyCall::take_unanswered() {
    if (aside_ && !has_guest_call()) return take(aside_).call;
    expect(has_guest_call());
    held_reply_.reset();
    // An interrupted call is answered at once. Its deputy still has to come back, as from an errand.
    return is_posted() ? std::exchange(existing(active_), ActiveCall()) : take(active_);
}

ActiveCall DeputyCall::answer() {
    auto call = take_unanswered();
    record_event(FlightEvent::call_answer, tid_.value, call.call.nr);
    return call;
}

void DeputyCall::keep(KeptReply reply) {
    const auto call = take_unanswered();
    reply.id = call.from.id;
    reply.nr = call.call.nr;
    reply.args = call.call.guest;
    reply.made_again = call.made_again;
    kept_ = std::move(reply);
    record_event(FlightEvent::call_keep, tid_.value, call.call.nr);
}

std::optional<KeptReply> DeputyCall::take_kept() { return std::exchange(kept_, std::nullopt); }

void DeputyCall::roll_back(std::optional<KeptReply> reply) {
    expect(!has_errand());
    drop_queued();
    aside_.reset();
    held_reply_.reset();
    if (!is_posted()) abandon();
    kept_ = std::move(reply);
}

}  // namespace omx
