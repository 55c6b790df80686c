#include "supervisor/links/control/control.h"

#include <algorithm>

#include "supervisor/links/control/control_socket.h"

namespace omx {

namespace {
constexpr size_t kMostClients = 64;
constexpr ptrdiff_t kMostOthers = 16;                          // others must not take the owner's places
}  // namespace

Control::Control(Loop& loop, Handler handler, LibraryHandler on_library)
    : loop_(loop), handler_(std::move(handler)), on_library_(std::move(on_library)) {}

Control::~Control() {
    // The last answer about a process with many threads may be more than the socket has taken.
    constexpr int kLastAnswerMs = 1000;
    for (auto& [number, client] : clients_) (void)client.link->flush(kLastAnswerMs);
    while (!clients_.empty()) drop(clients_.begin()->first);
    if (door_) loop_.unwatch_readable(door_.get());
}

Status Control::open() {
    auto door = bind_control_socket();
    if (!door || listen(door->get(), SOMAXCONN) < 0)
        return fail_errno("ps, migrate and detach can't reach this job: it has no socket", door ? errno : door.error().code);
    door_ = std::move(*door);
    loop_.watch_readable(door_.get(), [this] { on_connection(); });
    return {};
}

void Control::on_connection() {
    UniqueFd socket(accept4(door_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    if (!socket || clients_.size() >= kMostClients) return;
    auto standing = standing_of(socket.get());
    auto is_other = [](const Result<Standing>& s) { return !s || *s != Standing::owner; };
    auto others = std::ranges::count_if(clients_, [&](auto& c) { return is_other(c.second.standing); });
    if (is_other(standing) && others >= kMostOthers) return;
    auto number = ++last_;
    auto link = std::make_shared<Link>(plain_channel(std::move(socket)), loop_);
    loop_.watch_readable(link->fd(), [this, number] { on_client(number); });
    clients_.emplace(number, Client{std::move(link), std::move(standing)});
}

void Control::on_client(uint64_t number) {
    for (auto held = clients_.find(number); held != clients_.end(); held = clients_.find(number)) {
        auto client = held->second.link;
        auto frame = client->receive();
        if (!frame) return drop(number);
        if (!*frame) return;
        if (auto body = (*frame)->body; (*frame)->type == FrameType::library) {
            if (is_owner(number)) on_library_(client->fd(), {reinterpret_cast<const char*>(body.data()), body.size()});
            return drop(number);
        }
        auto ask = decode<AskFrame>((*frame)->body);
        if ((*frame)->type != FrameType::ask || !ask) return drop(number);
        answer(number, *ask);
    }
}

void Control::answer(uint64_t client, const AskFrame& ask) {
    auto& standing = clients_.at(client).standing;
    if (!agreed_version(ask.version))
        refuse(client, fmt::format("its supervisor speaks protocol {}, this command {}", kProtocolVersion, ask.version));
    else if (!standing) refuse(client, standing.error().what);
    else handler_(client, ask);
}

void Control::drop(uint64_t number) {
    auto client = clients_.find(number);
    if (client == clients_.end()) return;
    loop_.unwatch_readable(client->second.link->fd());
    clients_.erase(client);
}

}  // namespace omx
