// What the worker knows of a guest's lane: the socket of its own on which its hot calls go home (docs/lanes.md).
#pragma once
#include "protocol/base/bytes.h"
#include "protocol/base/unique_fd.h"
#include "remote/process/mask_gates.h"
#include <cstdint>
#include <map>
#include <optional>
#include <vector>
#include "remote/process/home_distance.h"

namespace omx {

struct GuestLane {
    enum class State : uint8_t {
        none,
        asked,       // of home
        ready,       // the socket is here, or already in the guest's table; the island doesn't use it
        on,
    };
    bool has_island = false;             // the pages are mapped
    bool alone = true;                   // memory and descriptor table are no other process's too
    bool may_share = false;              // anonymous memory, with a process that it has forked or that has forked it
    bool handlers_return_to_it = false;  // one may have interrupted a call there
    HomeDistance home;
    State state = State::none;
    uint64_t number = 0;
    UniqueFd socket;                     // kept so that it can be ended from here
    bool installed = false;              // in the guest's table, too
    bool looks_up = false;               // what lies at names of home's, by itself: name_board.h
    // How far it has read a file on its island, as of its last stop or notification: the descriptor, and the position.
    std::optional<std::pair<int32_t, int64_t>> read_to;
    unsigned opened = 0;                 // files, while it may share
    int epoll = -1;                      // the number of one that has refused a file
    unsigned calls = 0;                  // notified, of those that could use a lane
    uint32_t budget = 0;                 // calls that it may make over the lane until the worker has another look
    std::vector<uint64_t> sites;         // rewritten; the index is the stub's
    std::map<uint64_t, unsigned> heat;   // calls by site not rewritten; kNever: it can't be
    Gates gates;
    std::vector<Bytes> pongs;            // home waits for these: held back until it is known where the guest stands

    static constexpr unsigned kNever = ~0u;

    // The worker has saved it a round trip, which is worth more than a lane saves on several calls.
    void cool() { calls -= calls < 8 ? calls : 8; }

    // Of a forked child: the same pages, the same rewritten sites, no lane.
    GuestLane of_child(bool alone_too) const {
        GuestLane l;
        l.has_island = has_island, l.sites = sites, l.alone = alone_too, l.may_share = true;
        l.handlers_return_to_it = handlers_return_to_it, l.home = home;
        l.gates = gates, l.gates.open = false;
        return l;
    }
};

// A thread on its way out of the island: it goes on when the worker has seen as many frames of the link as home had
// sent before the answer.
struct LaneExit {
    uint64_t notification = 0, link_frames = 0;
    uint64_t asked = 0;              // the call, if its lane has ended and home is to say what became of it
    bool answered = false;
};

}  // namespace omx
