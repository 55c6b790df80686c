#include "remote/files/exports/export_server.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>

#include <atomic>
#include <thread>

#include "protocol/security/handshakes.h"
#include "protocol/transport/descriptor_message.h"
#include "protocol/transport/pass_socket.h"
#include "protocol/wire/release_check.h"
#include "remote/files/exports/client_leases.h"
#include "remote/files/exports/file_requests.h"

namespace omx {

using namespace files;

namespace {

constexpr unsigned kMaxConnections = 2048;
constexpr int kGreetingMs = 10'000, kExpiryCheckMs = 1000;

// By a reset or a time-out. A mount that ends closes its connections, and one that gives up on a request resets them.
bool is_broken(int socket) {
    tcp_info info{};
    socklen_t bytes = sizeof info;
    return getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &bytes) == 0 && info.tcpi_state == TCP_CLOSE;
}

std::unique_ptr<Channel> channel_of(std::vector<UniqueFd> descriptors, unsigned patience_s) {
    if (descriptors.size() == 1) return plain_channel(std::move(descriptors[0]), patience_s);
    LinkKey key;
    if (read(descriptors[1].get(), &key, sizeof key) != sizeof key) return nullptr;
    auto channel =
        TlsChannel::with_secret(std::move(descriptors[0]), key, TlsSide::server, kFirstConnection, patience_s);
    auto deadline = std::chrono::steady_clock::now() + std::chrono::milliseconds(kGreetingMs);
    return channel && (*channel)->shake_hands_until(deadline) ? std::move(*channel) : nullptr;
}

std::optional<FileRequest> next_request(Link& link, int timeout_ms) {
    auto frame = link.receive_wait(timeout_ms);
    return frame && frame->type == FrameType::files ? from_bytes<FileRequest>(frame->body) : std::nullopt;
}

void serve(Link& link, const ExportTree& tree, const Visitor& visitor, ClientLeases& clients,
           std::chrono::seconds lease) {
    auto first = link.receive_wait(kGreetingMs);
    auto hello = first && first->type == FrameType::hello ? decode<Hello>(first->body) : fail("");
    if (!hello) return;
    auto version = version_with(*hello, "the mount", "this node");
    auto request = next_request(link, kGreetingMs);
    if (!version) {
        link.send(FrameType::refuse, 0, Refuse{version.error().what});
        std::ignore = link.flush(kGreetingMs);
        return;
    }
    if (!request || request->op != Op::attach) return;
    ClientLeases::Client client{visitor.text(), request->values[0]};
    auto open = clients.attach(client);
    FileRequests requests(tree, visitor, *open);
    for (FileResponse response{.values = {geteuid(), getegid(), *version}};;) {
        link.send(FrameType::files, 0, response);
        request = link.flush(INT32_MAX) ? next_request(link, INT32_MAX) : std::nullopt;
        if (!request) break;
        response = requests.serve(*request);
    }
    if (is_broken(link.fd())) clients.keep(client, ClientLeases::Clock::now() + lease);
}

}  // namespace

void run_export_server(const ExportTree& tree, int daemon, int workers, unsigned patience_s) {
    const std::chrono::seconds lease(patience_s / 3);  // By default, as long as a job waits for a broken link.
    ClientLeases clients;
    std::atomic<unsigned> connections = 0;
    auto run = [&](const FileClient& client, std::vector<UniqueFd> descriptors) {
        auto loop = Loop::make(LoopKind::epoll);
        if (auto channel = loop ? channel_of(std::move(descriptors), patience_s) : nullptr) {
            Link link(std::move(channel), **loop);
            serve(link, tree, {client.host, client.uid, client.user}, clients, lease);
        }
        connections--;
    };
    umask(0);  // The client's kernel has applied its own.
    for (std::array<pollfd, 2> doors{{{daemon, POLLIN, 0}, {workers, POLLIN, 0}}};;) {
        clients.expire(ClientLeases::Clock::now());
        if (poll(doors.data(), doors.size(), connections == 0 && clients.empty() ? -1 : kExpiryCheckMs) <= 0) continue;
        if (auto asked = doors[1].revents ? take_socket(workers) : PassedSocket(); asked.socket)
            std::ignore =
                pass_socket(asked.socket.get(), clients.open_for_worker(asked.number, asked.socket.get()).get());
        if (!doors[0].revents) continue;
        auto message = receive_message(daemon);
        if (!message) _exit(0);
        auto client = from_bytes<FileClient>(message->data);
        if (!client || message->descriptors.empty() || connections >= kMaxConnections) continue;
        connections++;
        try {
            std::thread(run, *client, std::move(message->descriptors)).detach();
        } catch (const std::system_error&) {
            connections--;  // The connection is closed, and the others go on.
        }
    }
}

}  // namespace omx
