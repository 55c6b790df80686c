// Connections to the node that have not said yet what they are: a job's link begins with a hello, and a link that
// goes on, with a frame that names its session. Only looked at, never read, so that a link's hello stays for its worker.
//
// Whoever connects may say nothing, or garbage: there are few of them at a time, for a short time, and none is waited
// for.
#pragma once
#include "protocol/wire/frames.h"
#include "remote/daemon/gate/waiting_connections.h"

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
        : ready_(std::move(ready)), waiting_(loop, kMost, patience, [this](int fd, auto&) { look(fd); }),
          next_look_(loop, [this] { waiting_.resume_all(); }) {
        next_look_.ring_in({});      // a flood may leave no descriptor for it
    }

    void add(UniqueFd);

private:
    void look(int fd);

    Ready ready_;
    WaitingConnections<UniqueFd> waiting_;
    Alarm next_look_;
};

}  // namespace omx
