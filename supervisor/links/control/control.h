// Where commands (ps, migrate, detach) reach a supervisor: a socket named after it, on this machine only, for its own user,
// root, and who else may move his processes (movers.h). What they ask is the job's business: see control_server.cc.
#pragma once
#include <sys/socket.h>
#include <sys/un.h>

#include <map>
#include <memory>

#include "protocol/transport/link.h"
#include "supervisor/links/control/movers.h"

namespace omx {

// The text of the answer to `whose` if the balancer places that process.
constexpr const char* kIsBalanced = "balanced";
// The place of a `whose` request that asks whether the process or its children would leave home without a balancer. The
// answer repeats it if so. Release 0.4 never does.
constexpr const char* kWouldLeave = "would leave";
// The place of a `home` request that pins nothing, like the balancer's, but also moves a locked process.
constexpr const char* kByOwnerOfHome = "bring";
// The place of an `away` or `next_node` request may be this and a NodeSpec in hex. The job then opens a link to that node itself.
constexpr std::string_view kNodeRequest = "node ";

// Somebody who waits for a journey.
struct Asker {
    uint64_t client;
    HomePid pid;
    Wish wish;
    uint64_t bytes = 0, still_us = 0;                      // of its journey, as last seen
    std::chrono::steady_clock::time_point told{};
    std::string place{};                                   // which node
    bool takes_over = false;                               // the asker is the process's next supervisor
    std::vector<LeftAsleep> asleep{};                      // when it has been let go of
    std::optional<MovedFrame> outcome{};                   // of a relay
    unsigned tries = 0;
    bool waits = false;                                    // to leave, until it is home as a whole; to be let go, for its writers
    bool has_pinned = false;                               // it was balanced, and is so again if the request fails
};

class Control {
public:
    using Handler = std::function<void(uint64_t client, const AskFrame&)>;
    // The connection is closed when it returns, unless another process has it then.
    using LibraryHandler = std::function<void(int socket, std::string_view request)>;
    Control(Loop&, Handler, LibraryHandler);
    ~Control();
    // Whatever is wrong with it: the job goes on, but nobody can ask it for anything.
    Status open();

    // To a client that is gone nothing is sent.
    template <class Message> void send(uint64_t client, FrameType type, const Message& message, uint64_t id = 0) {
        if (auto c = clients_.find(client); c != clients_.end()) return c->second.link->send(type, id, message);
        if constexpr (std::is_same_v<Message, MovedFrame>)
            if (auto own = message.step == MovedFrame::Step::under_way ? own_clients_.end() : own_clients_.find(client); own != own_clients_.end())
                own_clients_.extract(own).mapped()(message);
    }
    void refuse(uint64_t client, std::string why) {
        send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::failed, .text = std::move(why)});
    }
    // For one request of the supervisor itself. `on_outcome` runs in the middle of other work.
    uint64_t add_own_client(std::function<void(const MovedFrame&)> on_outcome) {
        own_clients_[++last_] = std::move(on_outcome);
        return last_;
    }
    bool has(uint64_t client) const { return clients_.contains(client) || own_clients_.contains(client); }
    // Who does all that its user can do.
    bool is_owner(uint64_t client) const {
        return own_clients_.contains(client) || (has(client) && clients_.at(client).standing == Standing::owner);
    }

private:
    void on_connection();
    void on_client(uint64_t);
    void answer(uint64_t client, const AskFrame&);
    void drop(uint64_t);

    Loop& loop_;
    Handler handler_;
    LibraryHandler on_library_;
    UniqueFd door_;
    uint64_t last_ = 0;
    struct Client {
        std::shared_ptr<Link> link;
        Result<Standing> standing;
    };
    std::map<uint64_t, Client> clients_;
    std::map<uint64_t, std::function<void(const MovedFrame&)>> own_clients_;
};

}  // namespace omx
