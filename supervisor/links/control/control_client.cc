#include "supervisor/links/control/control_client.h"

#include <algorithm>
#include <set>

#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"

namespace omx {
namespace {

// One supervisor's answer, as it arrives.
class ListRequest {
public:
    ListRequest(SupervisorPeer peer, JobListing& listing, JobRequest request)
        : link_(std::move(peer.link)), listing_(listing) {
        listing_.silent = true;
        listing_.user = peer.user;
        AskFrame ask{.pid = HomePid(std::to_underlying(request)), .place = std::string(checkpoint::kAsksForStatus)};
        link_->send(FrameType::ask, 0, ask);
    }
    [[nodiscard]] pollfd awaited() const { return {link_->fd(), POLLIN, 0}; }

    // Takes only what has arrived, so that a peer that never stops sending can't outlast the deadline. False at the
    // end.
    bool receive() {
        do {
            auto received = link_->receive();
            auto frame = received.value_or(std::nullopt);
            if (received && !frame) return true;
            listing_.silent = frame && take(*frame);
        } while (listing_.silent && link_->has_buffered_frame());
        if (!listing_.silent) listing_.answered_at = monotonic_seconds();
        return listing_.silent;
    }

private:
    bool take(const Frame& frame) {
        if (frame.type == FrameType::checkpoint) {
            auto status = decode<checkpoint::ProtectionStatus>(frame.body);
            if (status && may_speak_for(listing_.user, status->pid)) listing_.protection[status->pid] = *status;
        } else if (frame.type == FrameType::library) {
            listing_.job = from_bytes<JobStatus>(frame.body).value_or(JobStatus());
        } else if (frame.type == FrameType::placed) {
            auto row = decode<PlacedFrame>(frame.body);
            if (!row || !may_speak_for(listing_.user, row->pid) || !seen_.insert(row->pid).second) return true;
            if (listing_.silence) listing_.unanswered.insert(row->pid);
            listing_.processes.push_back(std::move(*row));
        } else if (frame.type == FrameType::silence) {
            if (auto silence = decode<NodeSilence>(frame.body)) listing_.silence = std::move(*silence);
        } else {
            return false;
        }
        return true;
    }

    std::unique_ptr<Link> link_;
    JobListing& listing_;
    std::set<HomePid> seen_;
};

}  // namespace

Result<SupervisorPeer> reach_supervisor(pid_t supervisor, std::span<const ControlName> names) {
    auto connection = OMX_VALUE(connect_to_supervisor(supervisor, names));
    return SupervisorPeer{std::make_unique<Link>(plain_channel(std::move(connection.socket)), Loop::none()),
                          connection.user};
}

std::vector<JobListing> list_jobs(const std::vector<pid_t>& supervisors, Deadline deadline, JobRequest request) {
    std::vector<JobListing> listings(supervisors.size());
    std::vector<ListRequest> requests;
    const auto names = supervisors.size() > 1 ? control_names() : std::vector<ControlName>();
    for (size_t i = 0; i < supervisors.size(); i++) {
        listings[i].supervisor = supervisors[i];
        if (auto peer = reach_supervisor(supervisors[i], names))
            requests.emplace_back(std::move(*peer), listings[i], request);
        else
            listings[i].silent = peer.error().code == EAGAIN;
    }
    std::vector<pollfd> awaited(requests.size());
    std::ranges::transform(requests, awaited.begin(), &ListRequest::awaited);
    for (auto open = requests.size(); open > 0 && !has_passed(deadline) && await_events(awaited, deadline);) {
        for (size_t i = 0; i < requests.size(); i++) {
            if (!awaited[i].revents || requests[i].receive()) continue;
            awaited[i].fd = -1;
            open--;
        }
    }
    return listings;
}

std::string describe(const NodeSilence& silence) {
    return fmt::format("node {} has not answered for {} s", printable(silence.node), silence.silent_ms / 1000);
}

std::string why_silent(pid_t supervisor) {
    char state = TaskStatus(HomePid(supervisor)).state();
    if (state == 'T') return fmt::format("its supervisor is stopped; `kill -CONT {}` continues it", supervisor);
    if (state == 't') return fmt::format("a debugger has stopped its supervisor {}", supervisor);
    return fmt::format("its node or its supervisor {} is busy or does not answer", supervisor);
}

}  // namespace omx
