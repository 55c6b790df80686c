// The types of frames. frames.h has their bodies, and docs/internals/protocol.md the order of their exchanges.
#pragma once
#include <cstdint>

namespace omx {

constexpr uint32_t kMaxFrameBytes = 64U << 20;  // It bounds what is allocated before a frame is understood.

// Earlier releases may have used the numbers that are missing here, so a new type gets a higher one.
enum class FrameType : uint16_t {
    hello = 1,         // both ways, first
    refuse = 2,        // node -> home, in place of hello: why the link closes
    call = 10,         // node -> home: a guest's system call (protocol/syscalls/marshal.h)
    reply = 11,        // home -> node: its result
    image = 12,        // home -> node: restore this new program
    image_done = 13,   // node -> home: the image runs, or why it cannot
    signal = 14,       // home -> node: deliver this signal to the guest; node -> home: the thread blocks it
    kill = 15,         // home -> node: end this guest now; answered by gone
    gone = 16,         // node -> home: the guest has exited
    lost = 17,         // node -> home: the guest was ended for a reason that a person must read
    file_get = 18,     // node -> home: send content of the file with this handle
    file_data = 19,    // home -> node, bulk: that content
    file_done = 20,    // node -> home: the handle is no longer needed
    freeze = 21,       // home -> node: stop or continue a guest, for job control
    mask = 22,         // node -> home: a handler has changed the thread's mask; home -> node: the deputy blocks more
    ping = 23,         // both ways
    pong = 24,         // both ways: answers a ping, with its body
    undo = 28,         // node -> home: a clone has failed here, so its half at home goes unseen
    raise = 29,        // node -> home: a timer that the node keeps has expired (SignalFrame)
    leave = 30,        // node -> home: this guest is frozen, and is to leave the node
    let_come = 31,     // home -> node: no more replies or signals come for it (KillFrame)
    homecoming = 32,   // node -> home: its image, without the contents of its memory
    ready = 33,        // both ways, to the source: its memory is mapped, so send the pages
    pages = 34,        // both ways, bulk: contents of its memory
    proc_ask = 35,     // home -> node: read or write a file of /proc/PID
    proc_told = 36,    // node -> home: the result
    clock_ask = 37,    // node -> home: asks for home's clocks
    clock = 38,        // home -> node: those clocks, also when they have been set
    written = 39,      // home -> node: what was written at home to this guest's memory (PagesFrame)
    come = 40,         // home -> node: make this guest leave
    ask = 41,          // command -> supervisor (supervisor/links/control/control.h)
    placed = 42,       // supervisor -> command: where a process is
    moved = 43,        // supervisor -> command: the progress or the outcome of a request
    scheduling = 44,   // home -> node: how home's kernel schedules a guest's thread from now on
    shared = 45,       // both ways: changes to a file that guests have mapped shared (protocol/wire/twin.h)
    shared_done = 46,  // node -> home: no guest has it mapped any more
    shared_over = 47,  // home -> node: all guests that have it mapped must come home
    arrival = 48,      // home -> node: restore this process, which was running elsewhere
    go_on = 49,        // home -> node: its deputy exists, so the guest may run (KillFrame)
    expect = 50,       // both ways: this process may come, so fetch its files and make room for its memory
    expected = 51,     // both ways: that is done
    rejoin = 52,       // home -> node, first on a connection that resumes a broken link
    rejoined = 53,     // node -> home: the link is resumed
    seen = 54,         // both ways: only the acknowledgement in its header, for want of another frame
    over = 56,         // home -> node: the job is over, and its link will not be resumed
    pages_ahead = 57,  // both ways, bulk: pages of a process that still runs at the source
    used = 58,         // both ways: CPU time that a process, or a child of one, has used on nodes
    stays = 59,        // both ways: the guest cannot leave, and goes on (KillFrame from home, ImageDone from the node)
    neighboured = 61,  // node -> home: whether there is a peer link for the guest's pages (ExpectedFrame)
    passed = 63,       // node -> home: so many bytes have gone over the peer link
    ending = 64,       // node -> home: the node is to end, and waits until this job has left it
    held = 65,         // both ways, to the source: these pages are here already
    to_come = 66,      // both ways: these pages are sent during the downtime; answered by expected
    daemon = 68,       // between a daemon and its local clients (protocol/cluster/daemon_messages.h)
    evict = 69,        // node -> home: this guest has to leave, for any place that has room
    library = 70,      // libomxsup -> supervisor: a request as text (docs/reference/library.md)
    delegation = 71,   // both ways (protocol/delegation/messages.h)
    mapping = 72,      // both ways (protocol/delegation/mapping_messages.h)
    files = 73,        // between a mount and a node's file server (protocol/files/requests.h)
    checkpoint = 74,   // both ways, and to a command (protocol/recovery/messages.h)
    cache = 75,        // both ways (protocol/metadata/messages.h)
    names = 76,        // home -> node: directory entries, attributes and invalidations (protocol/metadata/names.h)
    pace = 77,         // home -> node: id 1 holds back this guest's pages, and 0 lets them go (KillFrame)
    pieces = 79,       // both ways, and to a piece cache (protocol/pieces/messages.h)
    join_peer = 81,    // node -> node: opens a peer link (remote/links/peers/peer_links.h)
    route = 82,        // home -> node: a peer link for a guest's pages (protocol/security/route_messages.h)
    compressed = 83,   // both ways: another frame, which the link unpacks
    activity = 84,     // home -> node: which guests have run? node -> home: these (protocol/wire/activity.h)
    silence = 85,      // supervisor -> command: the `placed` that follow are of guests whose node does not answer
};
// The id of an `ending` frame from a node that goes on without guests.
constexpr uint64_t kNodeExpels = 1;

// It is "unknown" for a number that is no type.
const char* name(FrameType);
bool known(FrameType);

struct FrameHeader {
    uint32_t length = 0;  // Of the body that follows.
    uint16_t type = 0;
    uint16_t seen = 0;  // How many frames its sender has received, modulo 2^16 (Link::keep_unseen), or 0.
    uint64_t id = 0;    // Of the call or the request, or 0.
};
static_assert(sizeof(FrameHeader) == 16);

// What a `kill` frame means for the process. The value travels in the frame's id.
// The process ends, and its exit has the usual effects.
constexpr uint64_t kKillProcess = 0;
// The process lives on at home. Only its copy on the node ends, and no other process may notice that.
constexpr uint64_t kKillOldCopy = 1;

}  // namespace omx
