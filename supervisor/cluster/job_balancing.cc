// Routes between a job and its BalancerClient.
#include <sys/socket.h>

#include <algorithm>

#include "supervisor/cluster/balancer_client.h"
#include "supervisor/session/greeting.h"
#include "supervisor/job.h"

namespace omx {

void Job::start_balancing(const std::string& daemon) {
    MoverSetup mover{.order = {.daemon = daemon,
                               .grace_s = static_cast<uint32_t>(setup_.grace.count()),
                               .patience_s = setup_.patience_s,
                               .lanes = setup_.lanes,
                               .limits = setup_.limits},
                     .messages = setup_.messages.get(),
                     .stats = setup_.stats_file.get(),
                     .trace = setup_.trace_file.get(),
                     .tie = setup_.tie.get()};
    auto call_bytes = [this] {
        uint64_t bytes = 0;
        for (const auto& [number, call] : stats_.calls) bytes += call.bytes_in + call.bytes_out;
        return bytes;
    };
    auto ask_node = [this](HomePid pid, ProcFile file) -> uint64_t {
        if (!link_up_ || broken_) return 0;
        auto question = ++last_proc_call_ << 32;  // The lower half would name a thread that asks.
        link_.send(FrameType::proc_ask, question,
                   ProcAsk{.pid = pid, .task = HomeTid(pid.value), .file = static_cast<uint8_t>(file), .data = {}});
        return question;
    };
    balancer_ =
        std::make_unique<BalancerClient>(loop_, std::move(mover),
                                         BalancerClient::Hooks{[this] { return balanced_processes(); }, call_bytes,
                                                               ask_node, [this] { drop_idle_link(); }});
    if (!setup_.tie) return;
    loop_.watch_readable(setup_.tie.get(), [this] {
        loop_.unwatch_readable(setup_.tie.get());
        // The byte stays for the job's other supervisors. A command that has merely gone asks for nothing.
        if (char byte = 0; recv(setup_.tie.get(), &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 1) on_asked_to_end();
    });
}

std::vector<BalancedProcess> Job::balanced_processes() const {
    std::vector<BalancedProcess> all;
    for (const auto& [pid, p] : processes_) {
        if (!p->balanced || p->ending || p->to_be_let_go || asked_to_end_) continue;
        bool in_transit = p->departure || p->homecoming || p->coming_ahead || p->image_on_its_way || moves_on(pid);
        all.push_back({pid, p->program, p->away ? node_as_numbers() : "", p->why, in_transit, p->moves, p->calls});
    }
    return all;
}

std::string Job::node_as_numbers() const { return peer_address(link_.fd()).value_or(setup_.node_name); }

// Such a job needs its node only while a process is there, and outlives it.
bool Job::is_balanced_job() const {
    auto is_balanced = [](const auto& each) { return each.second->balanced; };
    if (!balancer_ || setup_.colleagues) return false;
    return !setup_.daemon.empty() || (residents_.empty() && std::ranges::all_of(processes_, is_balanced));
}

void Job::drop_idle_link() {
    if (!link_up_ || next_ || !came_home_.empty() || !askers_.empty() || count_away() > 0 || !is_balanced_job()) return;
    say_job_is_over(link_);
    end_job("", "");
    reconnection_.reset();
    addresses_.reset();
    known_names_.forget();
    transfers_.clear();
    files_.clear();
    former_links_ += link_.counters();
    Link none(plain_channel(UniqueFd()), loop_);
    link_.swap(none);
}

void Job::on_node_ending() {
    auto why = fmt::format("node {} is ending", setup_.node_name);
    if (!balancer_ || !is_balanced_job()) return end_at_home(why, "");
    balancer_->link_has_been_used();
    for (auto& [pid, p] : processes_) {
        p->called_off = false;
        if (p->away || p->departure) ask_home(*p, why);
    }
}

void Job::unpin(uint64_t client, const AskFrame& ask) {
    if (!control_.is_owner(client)) return control_.refuse(client, "only its owner can hand it to the balancer");
    if (auto held = take_back_residents(ask.pid); !held) return control_.refuse(client, held.error().what);
    auto* asked = process(ask.pid);
    if (!asked || asked_to_end_) return control_.refuse(client, "it is about to end");
    if (asked->to_be_let_go) return control_.refuse(client, "it is being let go; try again");
    for (auto pid : asked->away ? std::vector{ask.pid} : who_leaves_with(ask.pid)) {
        process(pid)->balanced = true;
        to_settle_.erase(pid);
    }
    if (!balancer_) start_balancing(ask.place);
    control_.send(client, FrameType::moved,
                  MovedFrame{.step = MovedFrame::Step::done, .text = asked->away ? node_as_numbers() : ""});
}

}  // namespace omx
