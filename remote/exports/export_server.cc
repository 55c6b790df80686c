#include "remote/exports/export_server.h"

#include <poll.h>

#include <atomic>
#include <thread>

#include "protocol/security/handshakes.h"
#include "protocol/transport/descriptor_message.h"
#include "protocol/transport/pass_socket.h"
#include "remote/exports/file_requests.h"

namespace omx {

using namespace files;

namespace {

constexpr unsigned kMaxConnections = 2048;
constexpr int kGreetingMs = 10'000;

// A mount's files stay open for as long as it has a connection.
class Clients {
public:
    std::shared_ptr<ClientFiles> attach(const Visitor& visitor, int64_t id) {
        std::lock_guard guard(mutex_);
        std::erase_if(all_, [](auto& each) { return each.second.expired(); });
        auto& known = all_[{visitor.text(), id}];
        auto files = known.lock();
        if (!files) known = files = std::make_shared<ClientFiles>();
        return files;
    }

    UniqueFd open(uint64_t handle) {
        std::lock_guard guard(mutex_);
        for (const auto& [key, known] : all_) {
            auto files = known.lock();
            auto file = files ? files->find(handle) : std::unexpected(0);
            if (file && S_ISREG(file->attributes().facts.st_mode)) return open_again(*file);
        }
        return {};
    }

private:
    std::mutex mutex_;
    std::map<std::pair<std::string, int64_t>, std::weak_ptr<ClientFiles>> all_;
};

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
    return frame && frame->type == FrameType::files ? decode<FileRequest>(frame->body) : std::nullopt;
}

void serve(Link& link, const ExportTree& tree, const Visitor& visitor, Clients& clients) {
    auto first = link.receive_wait(kGreetingMs);
    auto hello = first && first->type == FrameType::hello ? Hello::decode(first->body) : fail("");
    auto request = hello && agreed_version(hello->version) ? next_request(link, kGreetingMs) : std::nullopt;
    if (!request || request->op != Op::attach) return;
    auto open = clients.attach(visitor, request->values[0]);
    FileRequests requests(tree, visitor, *open);
    Bytes body;
    for (FileResponse response{.values = {geteuid(), getegid(), std::min(hello->version, kProtocolVersion)}};;) {
        body.clear();
        codec::append(body, response);
        link.send(FrameType::files, 0, View(body));
        request = link.flush(INT32_MAX) ? next_request(link, INT32_MAX) : std::nullopt;
        if (!request) return;
        response = requests.serve(*request);
    }
}

}  // namespace

void run_export_server(const ExportTree& tree, int daemon, int workers, unsigned patience_s) {
    Clients clients;
    std::atomic<unsigned> connections = 0;
    auto run = [&](const FileClient& client, std::vector<UniqueFd> descriptors) {
        auto loop = Loop::make(LoopKind::epoll);
        if (auto channel = loop ? channel_of(std::move(descriptors), patience_s) : nullptr) {
            Link link(std::move(channel), **loop);
            serve(link, tree, {client.host, client.uid, client.user}, clients);
        }
        connections--;
    };
    umask(0);  // The client's kernel has applied its own.
    for (std::array<pollfd, 2> doors{{{daemon, POLLIN, 0}, {workers, POLLIN, 0}}};;) {
        if (poll(doors.data(), doors.size(), -1) <= 0) continue;
        if (auto asked = doors[1].revents ? take_socket(workers) : PassedSocket(); asked.socket)
            std::ignore = pass_socket(asked.socket.get(), clients.open(asked.number).get());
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
