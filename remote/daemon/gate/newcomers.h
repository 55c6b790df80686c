// Connections to the node that have not said yet what they are: a job's link begins with a hello, and a link that
// goes on, with a frame that names its session. Only looked at, never read, so that a link's hello stays for its worker.
//
// Whoever connects may say nothing, or garbage: there are few of them at a time, for a short time, and none is waited
// for.
#pragma once
#include "remote/daemon/gate/crowding.h"
#include "protocol/wire/frames.h"
#include "protocol/event/loop.h"
#include "protocol/base/unique_fd.h"
#include <vector>

namespace omx {

// An honest hello has less than 2 KiB.
constexpr size_t kMaxHelloBytes = 16 << 10;

enum class FirstFrame {
    nothing,      // yet
    part,         // of something that may become one of the next three
    hello,        // all of it is there
    rejoin,       // likewise
    join_peer,    // likewise
    knock,        // an empty join_peer, by which another node asks whether this is a node
    files,        // the preface of a mount's connection
    tls,          // the beginning of a handshake
    long_hello,   // its header announces more than kMaxHelloBytes
    nonsense,     // or the end
};
FirstFrame peek_first_frame(int socket);
// Of a connection whose first frame is a hello. It is empty if that makes no sense, which the worker will say.
Hello peek_hello(int socket);
// Reads what peek_first_frame called to rejoin or to join, and not a byte more.
Result<JoinHello> read_join_hello(int socket);

class Newcomers {
public:
    static constexpr size_t kMost = 64;
    static constexpr std::chrono::milliseconds kPatience{10'000};
    // Called with each that has said what it is.
    using Ready = std::function<void(UniqueFd, FirstFrame)>;
    Newcomers(Loop& loop, Ready ready, std::chrono::milliseconds patience = kPatience)
        : loop_(loop), ready_(std::move(ready)), patience_(patience) {}
    ~Newcomers() { while (!waiting_.empty()) leave(waiting_.begin()); }

    void add(UniqueFd);
    // To be called each turn: says for how long the next may wait (µs; -1: for ever).
    int64_t look_at_clock();

private:
    using Clock = std::chrono::steady_clock;
    struct Newcomer {
        UniqueFd socket;
        Clock::time_point until;
        Origin origin;
        bool in_part = false;      // stays readable, so it is looked at by the clock instead
    };
    using Place = std::vector<Newcomer>::iterator;
    void look(int fd);
    UniqueFd leave(Place);

    Loop& loop_;
    Ready ready_;
    std::chrono::milliseconds patience_;
    std::vector<Newcomer> waiting_;      // oldest first
};

}  // namespace omx
