// The private connection between the two supervisors of one relay (docs/internals/migration.md). Frames go over a
// stream, under the types that they have on the nodes' links. A parcel is sent before the frame that needs it.
#pragma once
#include "protocol/transport/link.h"
#include "supervisor/base/options/group_setup.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/process/open_files/kept_files.h"

namespace omx {

// The body of the target's `hello`.
struct RelayNode {
    std::string name, address;
    CpuFeatures cpu{};
    Features features;
    HardLimits limits{};
    SessionToken token{};
};

// Each `expect` and `arrival` has a parcel with a list of these. The target gives them keys of its own.
struct RelayedFile {
    Parcel::SharedFile file;  // Null for an entry of the image that is no file.
    KeptFiles::Watch watch{};
};

class RelayChannel {
public:
    RelayChannel(PeerConnection ends, Loop& loop, std::function<void()> on_frames)
        : loop_(loop),
          link_(plain_channel(std::move(ends.stream)), loop),
          parcels_(std::move(ends.parcels)),
          on_frames_(std::move(on_frames)) {
        listen(true);
    }
    ~RelayChannel() { listen(false); }
    RelayChannel(const RelayChannel&) = delete;
    RelayChannel& operator=(const RelayChannel&) = delete;

    Link& link() { return link_; }
    [[nodiscard]] int parcels() const { return parcels_.get(); }
    UniqueFd take_parcel_socket() { return std::move(parcels_); }
    void listen(bool wanted) {
        if (std::exchange(is_listening_, wanted) == wanted) return;
        wanted ? loop_.watch_readable(link_.fd(), on_frames_) : loop_.unwatch_readable(link_.fd());
    }

private:
    Loop& loop_;
    Link link_;
    UniqueFd parcels_;
    std::function<void()> on_frames_;
    bool is_listening_ = false;
};

}  // namespace omx
