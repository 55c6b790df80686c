#include "supervisor/cli/mount/file_node.h"

#include <sys/socket.h>

#include <random>

#include "protocol/base/stderr.h"
#include "protocol/base/waiting.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/links/node/greeting.h"
#include "supervisor/links/node/node_channel.h"

namespace omx {

using namespace files;

namespace {

constexpr int kPatienceMs = 3000, kMaxErrno = 511;
constexpr size_t kMaxIdleConnections = 8;

// `is_alive` is asked whenever the node has been silent for a while, since an fsync may take any time.
Result<FileResponse> send_and_receive(Link& link, const FileRequest& request, const std::function<bool()>& is_alive) {
    thread_local Bytes body;
    link.send(FrameType::files, 0, to_bytes(request));
    for (auto before = link.queued_bytes(); !link.flush(kPatienceMs); before = link.queued_bytes())
        if (link.queued_bytes() == before) return fail("it takes no data");
    for (pollfd readable{link.fd(), POLLIN, 0};;) {
        auto received = OMX_VALUE(link.receive());
        if (const auto& frame = received) {
            if (frame->type == FrameType::refuse) return fail(decode<Refuse>(frame->body).value_or(Refuse()).reason);
            body.assign(frame->body.begin(), frame->body.end());
            auto response = decode<FileResponse>(body);
            if (!response || response->error < 0 || response->error > kMaxErrno)
                return fail("its response makes no sense");
            return *response;
        }
        if (!link.has_buffered_frame() && poll(&readable, 1, kPatienceMs) == 0 && !is_alive())
            return fail("it does not answer");
    }
}

// After a failure the connection is reset when it is closed. TCP would otherwise deliver the request whenever the
// network is back, and the server would take the close for the end of the mount.
Result<FileResponse> exchange(Link& link, const FileRequest& request, const std::function<bool()>& is_alive) {
    auto response = send_and_receive(link, request, is_alive);
    linger reset{1, 0};
    if (!response) setsockopt(link.fd(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    return response;
}

bool is_refusal(const std::string& why) { return Reason::from_peer(why).cause == Cause::not_admitted; }

template <class Id>
void swap_ids(Id& id, uint32_t one, uint32_t other) {
    id = id == one ? other : id == other ? one : id;
}

}  // namespace

FileNode::FileNode(std::string name)
    : name_(std::move(name)),
      lease_({.send =
                  [this](const FileRequest& request) {
                      auto response = attempt(request);
                      return response || is_refusal(response.error().what);
                  },
              .stay_connected =
                  [this] {
                      auto connection = take_connection();
                      if (connection) keep_connection(std::move(*connection));
                      return connection.has_value();
                  }}) {
    std::random_device random;
    client_ = std::uniform_int_distribution<int64_t>()(random);
}

void FileNode::set_address(const std::string& address) {
    std::lock_guard guard(mutex_);
    address_ = address;
}

uint64_t FileNode::shown_inode(uint64_t device, uint64_t inode) const {
    constexpr int kUsualBits = 40;
    return inode ^ (std::hash<std::string>()(fmt::format("{} {}", name_, device)) >> (kUsualBits + 1) << kUsualBits);
}

int FileNode::note_failure(const std::string& why) {
    std::lock_guard guard(mutex_);
    failing_until_ = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    failure_ = is_refusal(why) ? ENOENT : EHOSTDOWN;
    if (std::exchange(last_said_, why) != why) print_to_stderr("omxsup mount: {}: {}\n", name_, printable(why));
    return failure_;
}

FileNode::Connected FileNode::connect() {
    static const auto hello = hello_of_home("mount");
    auto address = [this] {
        std::lock_guard guard(mutex_);
        return address_;
    }();
    auto channel = OMX_VALUE(open_node_channel(address, {PlainLinks::never, kPatienceMs, kPatienceSeconds, true}));
    auto connection =
        std::make_unique<Connection>(Connection{std::make_unique<Link>(std::move(channel), Loop::none())});
    connection->link->send(FrameType::hello, 0, hello);
    auto attached =
        OMX_VALUE(exchange(*connection->link, {.op = Op::attach, .values = {client_}}, [] { return false; }));
    connection->uid = static_cast<uint32_t>(attached.values[0]),
    connection->gid = static_cast<uint32_t>(attached.values[1]);
    return connection;
}

FileNode::Connected FileNode::take_connection() {
    {
        std::lock_guard guard(mutex_);
        while (!idle_.empty()) {
            auto connection = std::move(idle_.back());
            idle_.pop_back();
            if (!has_hung_up(connection->link->fd())) return connection;
        }
    }
    return connect();
}

void FileNode::keep_connection(std::unique_ptr<Connection> connection) {
    std::lock_guard guard(mutex_);
    if (idle_.size() < kMaxIdleConnections) idle_.push_back(std::move(connection));
}

// A request is never repeated, because the node may have carried it out.
FileResponse FileNode::ask(FileRequest request) {
    // A call by path makes several requests, and only the first should wait for a node that is down.
    if (std::lock_guard guard(mutex_); !request.target.handle && std::chrono::steady_clock::now() < failing_until_)
        return {failure_};
    if (request.op >= Op::test_lock && request.op <= Op::flock && !lease_.catch_up()) return {EHOSTDOWN};
    auto response = attempt(request);
    return response ? *response : FileResponse{note_failure(response.error().what)};
}

Result<FileResponse> FileNode::attempt(FileRequest request) {
    auto taken = OMX_VALUE(take_connection());
    const auto& connection = *taken;
    if (request.op == Op::set_owner)
        swap_ids(request.values[0], connection.uid, geteuid()), swap_ids(request.values[1], connection.gid, getegid());
    auto response = OMX_VALUE(exchange(*connection.link, request, [this] { return connect().has_value(); }));
    swap_ids(response.facts.st_uid, connection.uid, geteuid()),
        swap_ids(response.facts.st_gid, connection.gid, getegid());
    keep_connection(std::move(taken));
    return response;
}

}  // namespace omx
