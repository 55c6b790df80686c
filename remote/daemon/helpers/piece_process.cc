#include "remote/daemon/helpers/piece_process.h"

#include "protocol/base/child_process.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/waiting.h"
#include "protocol/transport/descriptor_message.h"
#include "protocol/transport/pass_socket.h"

namespace omx {

void PieceProcess::start() {
    side_door_.reset();
    workers_.reset();
    auto workers = make_socket_pair(), doors = make_socket_pair();
    if (!workers || !doors) return;
    PieceServerSetup setup{workers->second.get(), doors->second.get(), options_.piece_bytes, Features::all()};
    if (std::ranges::count(options_.without, "peer-links")) setup.features.remove(Feature::peer_links);
    if (std::ranges::count(options_.without, "compression")) setup.features.remove(Feature::compression);
    auto serve = [&] {
        setsid();  // Readers must not stop with a ^Z at the daemon's terminal.
        raise_limit_of_files();
        return chdir("/") == 0 ? run_piece_server(setup) : 1;
    };
    if (!start_helper("omxsup-pieces", {setup.workers, setup.side_door}, serve)) return;
    workers_ = std::move(workers->first);
    limit_bytes_ = setup.limit_bytes;
    side_door_.watch(std::move(doors->first), [this] { on_dial_request_(side_door_.get()); });
}

void PieceProcess::add_worker(const PieceClient& client, UniqueFd socket) {
    if (!workers_ || has_hung_up(workers_.get())) start();
    has_tickets_ |= client.has_keys;
    std::ignore = send_message(workers_.get(), to_bytes(client), std::array{socket.get()});
}

void PieceProcess::add_peer(UniqueFd socket, uint64_t ticket) {
    if (side_door_) std::ignore = pass_socket(side_door_.get(), socket.get(), ticket, Joins::peer_in);
}

void PieceProcess::void_tickets() {
    if (std::exchange(has_tickets_, false)) start();
}

void PieceProcess::reconfigure() {
    if (options_.piece_bytes != limit_bytes_) start();
}

}  // namespace omx
