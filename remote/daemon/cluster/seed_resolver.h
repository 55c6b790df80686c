// Turns the addresses of `--join` into numbers. A name service may be slow or down, so a child process asks it.
#pragma once
#include "protocol/event/watched_fd.h"
#include "protocol/transport/link.h"
#include "protocol/transport/udp_address.h"

namespace omx {

class SeedResolver {
public:
    using Handler = std::function<void(const UdpAddress&)>;
    SeedResolver(Loop& loop, std::vector<Address> seeds, Handler handler)
        : seeds_(std::move(seeds)), handler_(std::move(handler)), answers_(loop) {}

    // Looks them up at first, and again from time to time, since a name may appear or change its address.
    void tick(double now);

private:
    [[nodiscard]] int look_up(int pipe, bool reports_errors) const;
    void on_answer();

    std::vector<Address> seeds_;
    Handler handler_;
    WatchedFd answers_;
    double next_ = 0;
};

}  // namespace omx
