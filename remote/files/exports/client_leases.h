// How long each mount's open files, locks and direct access last: while it has a connection, and for the time of a
// lease after one has broken. Any thread may use it.
#pragma once
#include <chrono>

#include "remote/files/exports/client_files.h"

namespace omx {

class ClientLeases {
public:
    using Clock = std::chrono::steady_clock;
    // Who it is, and the number that the mount has chosen.
    using Client = std::pair<std::string, int64_t>;

    // Each connection holds the result.
    std::shared_ptr<ClientFiles> attach(const Client&);
    void keep(const Client&, Clock::time_point until);
    void expire(Clock::time_point now);
    bool empty();
    // As ClientFiles::open_for_worker, for any client's handle.
    UniqueFd open_for_worker(uint64_t handle, int tie);

private:
    struct Lease {
        std::weak_ptr<ClientFiles> files;
        std::shared_ptr<ClientFiles> kept;
        Clock::time_point until;
    };

    FileSharing sharing_;
    std::mutex mutex_;
    std::map<Client, Lease> leases_;
    uint64_t last_number_ = 0;
};

}  // namespace omx
