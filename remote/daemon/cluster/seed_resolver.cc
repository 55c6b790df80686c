#include "remote/daemon/cluster/seed_resolver.h"

#include "protocol/base/child_process.h"
#include "remote/base/node_log.h"

namespace omx {

void SeedResolver::tick(double now) {
    constexpr double kAgainS = 30;
    if (seeds_.empty() || answers_ || now < next_) return;
    auto pipe = make_pipe();
    if (!pipe) return;
    bool is_first = std::exchange(next_, now + kAgainS) == 0;
    std::ignore = start_helper(nullptr, {pipe->writer.get()}, [&] { return look_up(pipe->writer.get(), is_first); });
    answers_.watch(std::move(pipe->reader), [this] { on_answer(); });
}

int SeedResolver::look_up(int pipe, bool reports_errors) const {
    for (const auto& seed : seeds_) {
        auto endpoints = endpoints_of(seed.host, seed.port);
        if (!endpoints && reports_errors) node_log(fmt::format("--join: {}; trying on", endpoints.error().what));
        for (const auto& endpoint : endpoints.value_or(std::vector<Endpoint>())) {
            auto address = UdpAddress::of(endpoint);
            if (write(pipe, &address, sizeof address) < 0) return 1;
        }
    }
    return 0;
}

void SeedResolver::on_answer() {
    UdpAddress address;
    if (read(answers_.get(), &address, sizeof address) == sizeof address) return handler_(address);
    answers_.reset();
}

}  // namespace omx
