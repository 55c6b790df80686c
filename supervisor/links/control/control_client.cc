#include "supervisor/links/control/control_client.h"

#include <algorithm>
#include <deque>
#include <set>

#include "loader/os/task_status.h"
#include "protocol/base/monotonic.h"
#include "protocol/security/hex.h"
#include "supervisor/links/control/control_socket.h"

namespace omx {
namespace {

// One supervisor's answer, as it arrives.
class ListRequest {
public:
    ListRequest(SupervisorPeer peer, JobListing& listing, Loop& loop, JobRequest request)
        : peer_(std::move(peer)), listing_(listing), loop_(loop) {
        listing_.silent = true;
        listing_.user = peer_.user;
        AskFrame ask{.pid = HomePid(std::to_underlying(request)), .place = std::string(checkpoint::kAsksForStatus)};
        peer_.link->send(FrameType::ask, 0, ask);
        loop_.watch_readable(peer_.link->fd(), [this] { on_readable(); });
    }
    ~ListRequest() { loop_.unwatch_readable(peer_.link->fd()); }
    ListRequest(const ListRequest&) = delete;
    ListRequest& operator=(const ListRequest&) = delete;

    [[nodiscard]] bool is_open() const { return listing_.silent; }

private:
    // Takes only what has arrived, so that a peer that never stops sending can't outlast the deadline.
    void on_readable() {
        do {
            auto received = peer_.link->receive();
            auto frame = received.value_or(std::nullopt);
            if (received && !frame) return;
            if (frame && frame->type == FrameType::checkpoint) {
                auto status = checkpoint::StatusFrame::decode(frame->body);
                if (status && may_speak_for(peer_.user, status->pid)) listing_.protection[status->pid] = *status;
                continue;
            }
            if (frame && frame->type == FrameType::library) {
                listing_.job = from_bytes<JobStatus>(frame->body).value_or(JobStatus());
                continue;
            }
            if (!frame || frame->type != FrameType::placed) {
                listing_.silent = false;
                listing_.answered_at = monotonic_seconds();
                return loop_.unwatch_readable(peer_.link->fd());
            }
            auto row = PlacedFrame::decode(frame->body);
            if (row && may_speak_for(peer_.user, row->pid) && seen_.insert(row->pid).second)
                listing_.processes.push_back(std::move(*row));
        } while (peer_.link->has_buffered_frame());
    }

    SupervisorPeer peer_;
    JobListing& listing_;
    Loop& loop_;
    std::set<HomePid> seen_;
};

}  // namespace

Result<SupervisorPeer> reach_supervisor(pid_t supervisor, Loop& loop) {
    auto connection = connect_to_supervisor(supervisor);
    if (!connection) return std::unexpected(connection.error());
    return SupervisorPeer{std::make_unique<Link>(plain_channel(std::move(connection->socket)), loop), connection->user};
}

std::vector<JobListing> list_jobs(const std::vector<pid_t>& supervisors, Loop& loop,
                                  std::chrono::steady_clock::time_point deadline, JobRequest request) {
    using std::chrono::steady_clock;
    std::vector<JobListing> listings(supervisors.size());
    std::deque<ListRequest> requests;
    for (size_t i = 0; i < supervisors.size(); i++) {
        listings[i].supervisor = supervisors[i];
        if (auto peer = reach_supervisor(supervisors[i], loop))
            requests.emplace_back(std::move(*peer), listings[i], loop, request);
        else
            listings[i].silent = peer.error().code == EAGAIN;
    }
    while (std::ranges::any_of(requests, &ListRequest::is_open)) {
        auto left = std::chrono::ceil<std::chrono::microseconds>(deadline - steady_clock::now()).count();
        if (left <= 0 || !loop.run_once(left)) break;
    }
    return listings;
}

std::string why_silent(pid_t supervisor) {
    char state = TaskStatus(HomePid(supervisor)).state();
    if (state == 'T') return fmt::format("its supervisor is stopped; `kill -CONT {}` continues it", supervisor);
    if (state == 't') return fmt::format("a debugger has stopped its supervisor {}", supervisor);
    return fmt::format("its node or its supervisor {} is busy or does not answer", supervisor);
}

}  // namespace omx
