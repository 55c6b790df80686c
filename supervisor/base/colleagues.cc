#include "supervisor/base/colleagues.h"

#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <new>
#include <span>
#include <utility>

#include "policy/placement.h"

namespace omx {

Result<Colleagues> Colleagues::make(size_t nodes) {
    void* memory = mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) return fail_errno("no memory for several nodes");
    Colleagues all(new (memory) Shared{});
    for (size_t i = 0; i < nodes; i++) {
        int pair[2];
        if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) return fail_errno("socketpair");
        all.in_.emplace_back(pair[0]);
        all.out_.emplace_back(pair[1]);
    }
    all.shared_->each[0].processes = 1;
    return all;
}

Colleagues::Colleagues(Colleagues&& other) noexcept
    : shared_(std::exchange(other.shared_, nullptr)), in_(std::move(other.in_)), out_(std::move(other.out_)), own_(other.own_) {}

Colleagues::~Colleagues() {
    if (loop_) {
        loop_->unwatch_readable(in_[own_].get());
        for (auto& each : out_)
            if (each) loop_->unwatch_readable(each.get());
    }
    if (shared_) munmap(shared_, sizeof *shared_);
}

std::vector<UniqueFd*> Colleagues::descriptors() {
    std::vector<UniqueFd*> all{&in_[own_]};
    for (size_t i = 0; i < out_.size(); i++) {
        if (i != own_) all.push_back(&out_[i]);
        if (i != own_) in_[i].reset();
        else out_[i].reset();
    }
    return all;
}

void Colleagues::begin(Loop& loop, const Node& node, Handler handler) {
    loop_ = &loop;
    handler_ = std::move(handler);
    loop.watch_readable(in_[own_].get(), [this] { on_message(); });
    for (size_t i = 0; i < out_.size(); i++)
        if (i != own_) loop.watch_readable(out_[i].get(), [this, i] { on_end_of(i); });
    auto& own = shared_->each[own_];
    own.supervisor = getpid();
    node.name.copy(own.name.data(), own.name.size() - 1);
    node.address.copy(own.address.data(), own.address.size() - 1);
    own.cpus = node.cpus;                                           // last: now it may be handed something
    tell_all(News::look_again);
}

bool Colleagues::on_message() {
    Message m;
    auto got = recv(in_[own_].get(), &m, sizeof m, 0);
    if (got == 0) loop_->unwatch_readable(in_[own_].get());    // all others have ended
    if (got != sizeof m) return false;
    if (m.news == News::yes || m.news == News::no) return ++(m.news == News::yes ? answers_.yes : answers_.no), true;
    if (m.news == News::taken) {
        std::erase_if(handed_, [&](auto& h) { return h.program.pid == m.program.pid; });
        return true;
    }
    bool yes = handler_(m.news, m.program);
    if (m.news == News::program) send(m.from, {News::taken, m.program});
    bool asked = m.news == News::are_you_done || m.news == News::write_stats || m.news == News::write_stats_so_far;
    if (asked) send(m.program.parent_at, {yes ? News::yes : News::no, {}});
    return true;
}

// Others may ask us meanwhile, and are answered. Who doesn't answer has just ended.
bool Colleagues::ask_all(News question) {
    constexpr int kPatienceMs = 1000;
    answers_ = {};
    unsigned asked = 0;
    for (size_t i = 0; i < out_.size(); i++)
        if (i != own_) asked += send(i, {question, {.parent_at = own_}});
    pollfd news{in_[own_].get(), POLLIN, 0};
    while (answers_.yes + answers_.no < asked && poll(&news, 1, kPatienceMs) > 0) hear();
    return answers_.no == 0;
}

void Colleagues::hear() {
    while (on_message()) {
    }
}

// With its last words heard.
void Colleagues::on_end_of(size_t number) {
    loop_->unwatch_readable(out_[number].get());
    out_[number].reset();
    hear();
    std::erase_if(handed_, [&](auto& h) {
        if (h.to == number) left_behind_.push_back(h.program);
        return h.to == number;
    });
    auto& entry = shared_->each[number];
    entry.cpus = entry.processes = entry.at_work = entry.arriving = 0;
}

std::string Colleagues::address_of(std::string_view name) const {
    for (auto& each : std::span(shared_->each).first(out_.size()))
        if (each.cpus && name == each.name.data()) return each.address.data();
    return "";
}

void Colleagues::tell(size_t processes, size_t at_work) {
    auto& own = shared_->each[own_];
    own.at_work = static_cast<uint32_t>(at_work);
    auto before = own.processes.exchange(static_cast<uint32_t>(processes));
    if (before && !processes) tell_all(News::look_again);
}

// Both numbers are of a moment: half of what is new in them counts.
void Colleagues::node_says(unsigned at_work) {
    auto& own = shared_->each[own_];
    uint32_t ours = own.at_work, before = own.others_at_work, now = at_work > ours ? at_work - ours : 0;
    own.others_at_work = now > before ? (before + now + 1) / 2 : (before + now) / 2;
}

bool Colleagues::job_goes_on() const {
    auto goes_on = [](auto& e) { return e.processes + e.arriving > 0; };
    return std::ranges::any_of(std::span(shared_->each).first(out_.size()), goes_on);
}

size_t Colleagues::best() {
    auto& own = shared_->each[own_];
    if (own.at_work + own.others_at_work + 1 > own.cpus) wait_for_all();
    std::vector<NodeLoad> nodes;
    for (size_t i = 0; i < out_.size(); i++) {
        auto& e = shared_->each[i];
        nodes.push_back({e.cpus, e.at_work + e.arriving + e.others_at_work});
    }
    nodes[own_].at_work++;                                     // it hasn't begun to work
    return best_node(nodes, own_);
}

// They say so when they are, and their end is told by their sockets.
void Colleagues::wait_for_all() {
    constexpr auto kLongest = std::chrono::milliseconds(50);
    auto is_missing = [&](size_t i) { return i != own_ && out_[i] && !shared_->each[i].cpus; };
    auto until = std::chrono::steady_clock::now() + kLongest;
    while (!std::exchange(all_are_there_, true)) {
        std::vector<pollfd> news{{in_[own_].get(), POLLIN, 0}};
        for (size_t i = 0; i < out_.size(); i++)
            if (is_missing(i)) news.push_back({out_[i].get(), POLLIN, 0});
        auto left = until - std::chrono::steady_clock::now();
        if (news.size() == 1 || left.count() <= 0) return;
        poll(news.data(), news.size(), static_cast<int>(std::chrono::ceil<std::chrono::milliseconds>(left).count()));
        hear();
        for (size_t i = 0; i < out_.size(); i++)
            if (is_missing(i) && recv(out_[i].get(), nullptr, 0, MSG_PEEK) == 0) on_end_of(i);
        all_are_there_ = false;
    }
}

size_t Colleagues::next() const {
    for (size_t i = 1; i < out_.size(); i++)
        if (auto number = (own_ + i) % out_.size(); shared_->each[number].cpus) return number;
    return own_;
}

bool Colleagues::send(size_t to, const Message& m) {
    return out_[to] && ::send(out_[to].get(), &m, sizeof m, MSG_NOSIGNAL) == sizeof m;
}

bool Colleagues::hand(size_t to, const NewProgram& program, UniqueFd lock) {
    shared_->each[to].arriving++;
    if (send(to, {News::program, program, own_})) return handed_.push_back({to, program, std::move(lock)}), true;
    shared_->each[to].arriving--;
    return false;
}

void Colleagues::tell_all(News news) {
    for (size_t i = 0; i < out_.size(); i++)
        if (i != own_) send(i, {news, {}});
}

}  // namespace omx
