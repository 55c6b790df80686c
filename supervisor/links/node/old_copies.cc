#include "supervisor/links/node/old_copies.h"

#include "protocol/wire/frame_type.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/records/migration_registry.h"

namespace omx {

void OldCopies::send_kill(Process& p, Link::Priority priority) {
    if (p.state.is_kill_sent() || p.state.is_guest_gone() || !session_.is_up()) return;
    p.state.on_kill_sent();
    auto kind = p.state.is_remote() || p.departure ? kKillProcess : kKillOldCopy;
    if (!has_late_image(p.pid)) link_.send(FrameType::kill, kind, KillFrame{p.pid}, priority);
    if (p.state.is_remote()) session_.silence().expect_answer();
}

// On the node: its threads stand still.
void OldCopies::end_what_is_left(Process& p, Link::Priority priority) {
    send_kill(p, priority);
    p.state.forget_guest();
    p.has_stub = false;
    came_home_.insert(p.pid);
}

// It has ended before the node could make its half, which is to end at once, and unseen.
void OldCopies::end_guest_of(HomePid pid) {
    if (came_home_.insert(pid).second && session_.is_up()) link_.send(FrameType::kill, 0, KillFrame{pid});
}

void OldCopies::join(MigrationRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd end) {
        if (end == ProgramEnd::exit) late_images_.erase(p.pid);
    }});
}

}  // namespace omx
