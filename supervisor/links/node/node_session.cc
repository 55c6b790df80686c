#include "supervisor/links/node/node_session.h"

#include <sys/socket.h>
#include <fmt/ranges.h>
#include <poll.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

void NodeSession::prepare_to_rejoin() {
    revocation_.start();
    silence_.reset();
    if (setup_.grace.count() == 0) return;
    reconnection_.emplace(
        loop_, link_, setup_.node_name, setup_.token, setup_.patience_s, std::bind_front(&NodeSession::go_on_over, this),
        [this] { link_lost(*broken_); }, [this] { return finder_.can_look() && !hooks_.can_recover(); });
    addresses_.emplace(loop_, [this] { look_at_address(); });
    finder_.start();
}

void NodeSession::link_broke(const Error& why) {
    bool is_idle = !setup_.daemon.empty() && !setup_.is_bound_to_node && table_.processes().empty();
    if (!reconnection_ || why.code != ECONNRESET || is_idle) return link_lost(why);
    broken_ = why;
    loop_.unwatch_readable(link_.fd());
    silence_.expect_answer();
    report_.tell_person(fmt::format("the link to node {} is broken ({}): trying for {} s to join it anew", setup_.node_name,
                            why.what, setup_.grace.count()));
    reconnection_->begin(link_, setup_.grace);
}

void NodeSession::go_on_over(std::unique_ptr<Channel> channel, uint64_t frames_there) {
    if (!link_up_) return;
    auto goes_on = link_.resume(std::move(channel), frames_there);
    if (!goes_on) return link_lost(goes_on.error());
    broken_.reset();
    silence_.on_reconnection();
    finder_.start();
    loop_.watch_readable(link_.fd(), [this] { hooks_.hear_link(); });
    told_ = std::max(told_, Told::terminal);
    on_end_of_silence(fmt::format("the link to node {} is back", setup_.node_name));
}

void NodeSession::go_down(const std::string& last_words) {
    if (!std::exchange(link_up_, false)) return;
    has_unhandled_loss_ = true;
    line_of_each_ = last_words;
    loop_.unwatch_readable(link_.fd());
    silence_.reset();
}

SilenceWatch::Hooks NodeSession::silence_hooks() {
    return {[this] { return interest_in_node(); }, [this] { return is_broken(); },
            std::bind_front(&NodeSession::on_silence, this),
            [this] { on_end_of_silence(fmt::format("node {} answers again", setup_.node_name)); }};
}

void NodeSession::on_silence(std::chrono::milliseconds length) {
    constexpr std::chrono::seconds kWorthTellingTerminal{3}, kLong{10};
    hooks_.on_silence();
    if (!link_up_) return;
    const auto seconds = length.count() / 1000;
    const bool is_refused = broken_ && reconnection_ && reconnection_->was_refused();
    if ((length >= kLong || is_refused) && hooks_.can_recover())
        return give_up(broken_.value_or(Error{fmt::format("it has not answered for {} s", seconds)}));
    const auto audience = length >= kLong ? Told::everybody : length >= kWorthTellingTerminal ? Told::terminal : Told::nobody;
    const auto waiting = audience > told_ ? what_waits() : "";
    if (waiting.empty()) return;
    told_ = audience;
    if (audience == Told::terminal)
        return report_.tell_person(fmt::format("node {} does not answer; waiting for {}. Signals that a program handles "
                                               "wait too, but ^Z and kill -9 work", setup_.node_name, waiting));
    report_.say_for_job(fmt::format("node {0} has not answered for {1} s; waiting for {2}. {3}; `omxsup give-up {0}` "
                                    "gives it up now", setup_.node_name, seconds, waiting, when_given_up(length)));
}

void NodeSession::on_end_of_silence(std::string_view news) {
    const auto told = std::exchange(told_, Told::nobody);
    if (told == Told::terminal) report_.tell_person(std::string(news));
    if (told == Told::everybody) report_.say_for_job(std::string(news));
}

// TCP, or ssh, ends a dead connection after the job's patience. The grace period begins then.
std::string NodeSession::when_given_up(std::chrono::milliseconds silence) const {
    using std::chrono::seconds;
    const auto until_broken = std::max(seconds(setup_.patience_s) - std::chrono::floor<seconds>(silence), seconds(0));
    const auto left = broken_ && reconnection_ ? reconnection_->time_left() : until_broken + setup_.grace;
    const auto text = fmt::format("It will be given up in about {} s", left.count());
    if (!silence_.is_connection_alive()) return text;
    if (is_tunnel_address(setup_.node_address)) return text + " if ssh cannot reach it";
    return "Its connection is alive, so it will not be given up by itself";
}

SilenceWatch::Interest NodeSession::interest_in_node() const {
    using enum SilenceWatch::Interest;
    if (!link_up_) return none;
    auto is_signalled = [](const auto& each) {
        const auto& p = *each.second;
        if (p.departure && p.departure->stands_for_node()) return true;
        return p.state.has_guest() &&
               (p.state.is_held_at_exec() || p.state.is_kill_sent() || p.state.is_core_signal_sent() ||
                p.state.holds_threads() || p.signals_in_flight.count());
    };
    return broken_ || std::ranges::any_of(table_.processes(), is_signalled) ? urgent : occasional;
}

// A node that was only cut off finds the end of the job behind what it has missed, and ends its guests.
void NodeSession::give_up(const Error& why) {
    if (!link_up_) return;
    if (!broken_) link_.send(FrameType::over, 0, View());
    shutdown(link_.fd(), SHUT_WR);
    reconnection_.reset();
    link_lost(why);
}

std::string NodeSession::what_waits() const {
    constexpr size_t kMostNamed = 3;
    std::map<HomePid, const DeputyProcess*> waiting;
    for (const auto& [pid, p] : table_.processes())
        if ((p->state.is_remote() || p->departure || p->homecoming) && !p->state.is_exiting()) waiting[pid] = p.get();
    if (waiting.empty()) return {};
    std::vector<std::string> names;
    for (const auto& [pid, p] : waiting)
        if (names.size() < kMostNamed) names.push_back(fmt::format("{} ({})", pid.value, command_line_of(*p)));
    if (waiting.size() > kMostNamed) names.push_back(fmt::format("and {} more", waiting.size() - kMostNamed));
    return fmt::format("process{} {}", waiting.size() > 1 ? "es" : "", fmt::join(names, ", "));
}

bool NodeSession::leads_to(const std::string& address) const {
    return link_up_ && (address == setup_.node_address || address == peer_address(link_.fd()).value_or(""));
}

void NodeSession::close_link() {
    reconnection_.reset();
    addresses_.reset();
    report_.add_former_link(link_);
    Link none(plain_channel(UniqueFd()), loop_);
    link_.swap(none);
}

// Without the address that it speaks from the connection is dead; TCP would take minutes to find that out.
void NodeSession::look_at_address() {
    if (link_up_ && !broken_ && !has_its_address(link_.fd()))
        link_broke({"the address of this end is gone", ECONNRESET});
}

void NodeSession::on_node_found(const Endpoint& at) {
    if (!link_up_ || !reconnection_) return;
    reconnection_->also_try(at);
    if (!broken_) link_broke({"the node has another address now", ECONNRESET});
}

// A guest's clock must follow when somebody sets ours, also a guest that waits for nothing else.
void NodeSession::watch_clocks() {
    constexpr time_t kNever = 9'000'000'000;
    auto arm = [this] {
        itimerspec never{{}, {kNever, 0}};
        timerfd_settime(clock_set_.get(), TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET, &never, nullptr);
    };
    clock_set_.reset(timerfd_create(CLOCK_REALTIME, TFD_NONBLOCK | TFD_CLOEXEC));
    if (!clock_set_) return;
    arm();
    loop_.watch_readable(clock_set_.get(), [this, arm] {
        uint64_t unused;
        if (read(clock_set_.get(), &unused, sizeof unused) < 0 && errno == ECANCELED) tell_clocks();
        arm();
    });
}

// The node asks then, and so learns how its clock and ours have moved against each other.
void NodeSession::tell_clocks() {
    clocks_told_ = Clock::now();
    if (link_up_) link_.send(FrameType::clock, 0, home_clocks(0));
}

void NodeSession::link_lost(const Error& why) {
    go_down(fmt::format("lost the link to node {}: {}", setup_.node_name, why.what));
}

// The node takes up more than it may (JobLimits). There may be thousands of processes by now: it is said once.
void NodeSession::too_much(std::string_view limit, uint64_t most, std::string_view what) {
    if (link_up_) report_.say(fmt::format("node {} asks for too much: more than {} {} (--limit {}=N allows it more)", setup_.node_name, most, what, limit));
    go_down("");
}

// The node measures the way by asking for our clocks, and for that each answer must come at once. Until its first image
// it has nothing else to do, and until our command is exec'ed nor have we.
void NodeSession::answer_first_questions(int fd, const std::function<bool()>& hear, int questions) {
    constexpr auto kLongest = std::chrono::milliseconds(2);
    constexpr int kPatienceMs = 1;
    auto since = Clock::now();
    pollfd link{fd, POLLIN, 0};
    for (int i = 0; i < questions && Clock::now() - since < kLongest; i++)
        if (poll(&link, 1, kPatienceMs) != 1 || !hear()) return;
}

}  // namespace omx
