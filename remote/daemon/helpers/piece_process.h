// The daemon's end of the piece server (remote/files/pieces/piece_server.h).
#pragma once
#include "protocol/event/watched_fd.h"
#include "remote/daemon/main/node.h"
#include "remote/files/pieces/piece_server.h"

namespace omx {

class PieceProcess {
public:
    // `on_dial_request` runs when the server's side door is readable.
    PieceProcess(Loop& loop, const NodeOptions& options, std::function<void(int side_door)> on_dial_request)
        : options_(options), on_dial_request_(std::move(on_dial_request)), side_door_(loop) {}

    // After a failure the socket is closed, and the other end fetches from home.
    void add_worker(const PieceClient&, UniqueFd socket);
    void add_peer(UniqueFd socket, uint64_t ticket);
    // Replaces a server that runs. After a failure, the next worker causes another attempt.
    void start();
    // This also drops all pieces.
    void void_tickets();
    // A new limit takes a new server.
    void reconfigure();

private:
    const NodeOptions& options_;
    std::function<void(int)> on_dial_request_;
    UniqueFd workers_;
    WatchedFd side_door_;
    uint64_t limit_bytes_ = 0;
    bool has_tickets_ = false;
};

}  // namespace omx
