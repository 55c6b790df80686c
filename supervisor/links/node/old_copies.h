// Ends guests on the node. It owns the list of old copies that the node has not yet reported gone, and the images that
// have to wait for their ids.
#pragma once
#include <optional>
#include <unordered_map>
#include <unordered_set>

#include "supervisor/process/records/deputies.h"

namespace omx {

class OldCopies : DeputyNames {
public:
    OldCopies(Link& link, NodeSession& session) : link_(link), session_(session) {}

    void join(MigrationRegistry&);
    void send_kill(Process&, Link::Priority = Link::Priority::urgent);
    void end_what_is_left(Process&, Link::Priority = Link::Priority::urgent);
    void end_guest_of(HomePid);
    bool has_old_copy(HomePid pid) const { return came_home_.contains(pid); }
    bool has_old_copies() const { return !came_home_.empty(); }
    void note_old_copy(HomePid pid) { came_home_.insert(pid); }
    bool forget_old_copy(HomePid pid) { return came_home_.erase(pid) > 0; }
    bool has_late_image(HomePid pid) const { return late_images_.contains(pid); }
    void keep_late_image(const ImageFrame& frame) { late_images_[frame.pid] = to_bytes(frame); }
    std::optional<Bytes> take_late_image(HomePid pid) {
        auto late = late_images_.extract(pid);
        return late ? std::optional(std::move(late.mapped())) : std::nullopt;
    }

private:
    Link& link_;
    NodeSession& session_;

    std::unordered_map<HomePid, Bytes>
        late_images_;                        // Images of new programs that wait for their process's old copy to go.
    std::unordered_set<HomePid> came_home_;  // Old copies that the node has not reported gone.
};

}  // namespace omx
