#include "supervisor/links/group/supervisor_group.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>

#include "loader/os/task_status.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/present.h"
#include "protocol/transport/descriptor_message.h"

namespace omx {
namespace {

constexpr int kGroupPatienceMs = 1000;
constexpr const char* kLeaderHasEnded = "the first supervisor of its job has ended";

struct ConnectionLabel {
    SupervisorId to = kLeader;
    HomePid pid;
};

UniqueFd duplicate(int fd) { return UniqueFd(fcntl(fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1)); }

}  // namespace

SupervisorGroup::SupervisorGroup(GroupSetup setup, Loop& loop, Hooks hooks)
    : loop_(loop),
      hooks_(std::move(hooks)),
      id_(setup.id),
      leader_(is_leader() ? getpid() : setup.leader),
      is_listed_(setup.is_listed) {
    if (is_leader()) return;
    // Without the table it goes on like one whose leader has ended.
    auto table = SupervisorTable::open(std::move(setup.table));
    if (!table) return;
    table_ = std::move(*table);
    open_channel(kLeader, std::move(setup.channel), std::move(setup.door));
}

SupervisorGroup::~SupervisorGroup() {
    for (auto& [id, door] : doors_) loop_.unwatch_readable(door.get());
    for (auto& [id, channel] : channels_) {
        std::ignore = channel->flush(kGroupPatienceMs);
        loop_.unwatch_readable(channel->fd());
    }
}

Status SupervisorGroup::found() {
    table_ = OMX_VALUE(SupervisorTable::create());
    table_->raise_most_cpus(most_cpus_);
    // Yama lets the leader's descendants trace a process that has named the leader, so orphans must stay descendants.
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    return {};
}

uint32_t SupervisorGroup::raise_most_cpus(uint32_t cpus) {
    return most_cpus_ = table_ ? table_->raise_most_cpus(cpus) : std::max(most_cpus_, cpus);
}

Result<GroupSetup> SupervisorGroup::add_member() {
    if (!table_) OMX_TRY(found());
    if (!table_) return fail(kLeaderHasEnded);
    auto ends = OMX_VALUE(make_socket_pair(SOCK_STREAM | SOCK_NONBLOCK));
    auto door = OMX_VALUE(make_socket_pair(SOCK_SEQPACKET));
    GroupSetup setup{.table = duplicate(table_->fd()),
                     .door = std::move(door.second),
                     .channel = std::move(ends.second),
                     .leader = leader_};
    if (!setup.table) return fail_errno("there is no descriptor for another supervisor");
    auto id = OMX_VALUE(table_->reserve());
    setup.id = id;
    open_channel(id, std::move(ends.first), std::move(door.first));
    return setup;
}

void SupervisorGroup::open_channel(SupervisorId id, UniqueFd socket, UniqueFd door) {
    loop_.watch_readable(door.get(), [this, id] { on_door(id); });
    doors_[id] = std::move(door);
    auto& channel = channels_[id] = std::make_unique<Link>(plain_channel(std::move(socket)), loop_);
    loop_.watch_readable(channel->fd(), [this, id] { read_channel(id); });
}

Result<PeerConnection> SupervisorGroup::connect(SupervisorId to, HomePid pid) {
    auto stream = OMX_VALUE(make_socket_pair(SOCK_STREAM | SOCK_NONBLOCK));
    auto parcels = OMX_VALUE(make_socket_pair(SOCK_SEQPACKET));
    OMX_TRY(pass_connection(to, pid, {std::move(stream.second), std::move(parcels.second)}));
    return PeerConnection{std::move(stream.first), std::move(parcels.first)};
}

Status SupervisorGroup::pass_connection(SupervisorId to, HomePid pid, PeerConnection ends) {
    if (to == id_) return hooks_.on_connection(pid, std::move(ends)), Status();
    auto door = doors_.find(is_leader() ? to : kLeader);
    if (door == doors_.end()) return fail("a supervisor of its job has ended");
    return send_message(door->second.get(), to_bytes(ConnectionLabel{to, pid}),
                        std::array{ends.stream.get(), ends.parcels.get()});
}

void SupervisorGroup::on_door(SupervisorId id) {
    for (pollfd door{doors_.at(id).get(), POLLIN, 0}; poll(&door, 1, 0) > 0;) {
        auto message = receive_message(door.fd);
        auto label = message ? from_bytes<ConnectionLabel>(message->data) : std::nullopt;
        if (!message || !label) return;
        if (auto& ends = message->descriptors; ends.size() == 2)
            std::ignore = pass_connection(label->to, label->pid, {std::move(ends[0]), std::move(ends[1])});
    }
}

uint64_t SupervisorGroup::find_node(const NodeSpec& node, Newcomer newcomer) {
    send(kLeader, FindNode{++last_find_, node, newcomer});
    return last_find_;
}

void SupervisorGroup::note_transit(HomePid pid, std::optional<SupervisorId> to) {
    if (to)
        transits_[pid] = *to;
    else
        transits_.erase(pid);
}

void SupervisorGroup::read_channel(SupervisorId id) {
    for (bool more = channels_.contains(id); more;) {
        auto& channel = *channels_.at(id);
        auto received = channel.receive();
        if (!received) return on_channel_end(id);
        auto frame = *received;
        if (!frame) return;
        auto message = from_bytes<GroupMessage>(frame->body);
        if (!message) return on_channel_end(id);
        route(std::move(*message));
        more = channel.has_buffered_frame();
    }
}

void SupervisorGroup::on_channel_end(SupervisorId id) {
    loop_.unwatch_readable(channels_.at(id)->fd());
    channels_.erase(id);
    loop_.unwatch_readable(doors_.extract(id).mapped().get());
    hooks_.on_end(id);
    if (is_leader() && table_) {
        if (!rows()[id].is_running()) accept({.from = id, .body = Started{.error = "its supervisor has ended"}});
        present(table_).release(id);
    }
    std::erase_if(unconfirmed_, [&](const auto& each) {
        bool is_lost = !is_leader() || each.second.to == id;
        if (is_lost) inbox_.push_back(each.second);
        return is_lost;
    });
}

void SupervisorGroup::route(GroupMessage message) {
    if (const auto* done = std::get_if<HandoverDone>(&message.body)) unconfirmed_.erase({message.to, done->number});
    if (message.to == id_) return accept(std::move(message));
    auto channel = channels_.find(is_leader() ? message.to : kLeader);
    if (channel == channels_.end()) return bounce(std::move(message));
    channel->second->send(FrameType::daemon, 0, message);
    if (const auto* handover = std::get_if<Handover>(&message.body)) {
        std::pair key(message.from, handover->number);
        unconfirmed_[key] = std::move(message);
    }
}

void SupervisorGroup::accept(GroupMessage message) {
    if (const auto* answer = std::get_if<Answer>(&message.body)) {
        if (answer->question != question_ || answers_due_ == 0) return;
        answers_due_--;
        is_all_yes_ &= answer->is_yes;
        return;
    }
    auto answer = hooks_.on_urgent(message);
    if (message.question) send(message.from, Answer{message.question, answer.value_or(true)});
    if (!answer) inbox_.push_back(std::move(message));
}

// Its addressee has ended.
void SupervisorGroup::bounce(GroupMessage message) {
    if (message.question) return send(message.from, Answer{message.question, true});
    if (const auto* find = std::get_if<FindNode>(&message.body))
        return send(message.from, NodeFound{.request = find->request, .error = kLeaderHasEnded});
    if (std::holds_alternative<Handover>(message.body)) inbox_.push_back(std::move(message));
}

void SupervisorGroup::send(SupervisorId to, GroupMessage::Body body) {
    route({.from = id_, .to = to, .body = std::move(body)});
}

std::vector<SupervisorId> SupervisorGroup::others() const {
    std::vector<SupervisorId> all;
    for (SupervisorId id = 0; id < rows().size(); id++)
        if (id != id_ && rows()[id].is_running()) all.push_back(id);
    return all;
}

std::optional<SupervisorId> SupervisorGroup::supervisor_of(HomeTid tid) const {
    if (rows().empty()) return std::nullopt;
    if (auto transit = transits_.find(HomePid(tid.value)); transit != transits_.end()) return transit->second;
    for (const auto& [key, message] : unconfirmed_)
        if (std::ranges::count(std::get<Handover>(message.body).processes, HomePid(tid.value), &HandedProcess::pid))
            return message.to;
    auto tracer = TaskStatus(tid).number("TracerPid").value_or(0);
    for (SupervisorId id = 0; tracer != 0 && id < rows().size(); id++)
        if (std::cmp_equal(rows()[id].pid.load(), tracer)) return id;
    return std::nullopt;
}

void SupervisorGroup::send_to_all(const GroupMessage::Body& body) {
    for (auto id : others()) send(id, body);
}

bool SupervisorGroup::ask(std::span<const SupervisorId> asked, const GroupMessage::Body& body) {
    question_++;
    answers_due_ = asked.size();
    is_all_yes_ = true;
    for (auto id : asked) route({id_, id, question_, body});
    auto deadline = std::chrono::steady_clock::now() + std::chrono::milliseconds(kGroupPatienceMs);
    while (answers_due_ > 0 && leader()) {
        auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now()).count();
        if (left <= 0 || !hear(static_cast<int>(left))) break;
    }
    return is_all_yes_;
}

bool SupervisorGroup::ask_all(const GroupMessage::Body& body) { return ask(others(), body); }

bool SupervisorGroup::hear(int timeout_ms) {
    std::vector<pollfd> sockets;
    std::vector<SupervisorId> ids;
    for (auto& [id, channel] : channels_) {
        if (channel->queued_bytes() > 0) std::ignore = channel->flush(0);
        sockets.push_back({channel->fd(), POLLIN, 0});
        ids.push_back(id);
    }
    if (sockets.empty() || TEMP_FAILURE_RETRY(poll(sockets.data(), sockets.size(), timeout_ms)) <= 0) return false;
    for (size_t i = 0; i < sockets.size(); i++)
        if (sockets[i].revents) read_channel(ids[i]);
    return true;
}

void SupervisorGroup::await_members() {
    using namespace std::chrono;
    if (!is_leader() || std::exchange(has_awaited_members_, true)) return;
    auto is_starting = [](const SupervisorRow& row) { return row.state == SupervisorRow::State::starting; };
    for (auto until = steady_clock::now() + 50ms; std::ranges::any_of(rows(), is_starting);) {
        auto left = ceil<milliseconds>(until - steady_clock::now()).count();
        if (left <= 0 || !hear(static_cast<int>(left))) return;
    }
}

bool SupervisorGroup::deliver() {
    bool has_any = !inbox_.empty();
    while (!inbox_.empty()) {
        auto message = std::move(inbox_.front());
        inbox_.pop_front();
        hooks_.on_message(message);
    }
    return has_any;
}

void tell_leader(const GroupSetup& setup, const Started& started) {
    auto frame = whole_frame(FrameType::daemon, GroupMessage{.from = setup.id, .body = started});
    std::ignore = ::send(setup.channel.get(), frame.data(), frame.size(), MSG_NOSIGNAL);
}

}  // namespace omx
