#include "remote/daemon/cluster/seed_resolver.h"

#include <fcntl.h>

#include "remote/base/node_log.h"
#include "remote/daemon/main/sandbox.h"

namespace omx {

void SeedResolver::tick(double now) {
    constexpr double kAgainS = 30;
    std::array<int, 2> ends{};
    if (seeds_.empty() || answers_ || now < next_ || pipe2(ends.data(), O_CLOEXEC) < 0) return;
    bool is_first = std::exchange(next_, now + kAgainS) == 0;
    answers_.reset(ends[0]);
    UniqueFd writer(ends[1]);
    pid_t daemon = getpid();
    if (fork() == 0) {
        if (!die_with_parent(daemon)) _exit(1);
        look_up(writer.get(), is_first);
    }
    loop_.watch_readable(answers_.get(), [this] { on_answer(); });
}

void SeedResolver::look_up(int pipe, bool reports_errors) const {
    if (!keep_descriptors_only({&pipe, 1})) _exit(1);
    for (const auto& seed : seeds_) {
        auto endpoints = endpoints_of(seed.host, seed.port);
        if (!endpoints && reports_errors) node_log(fmt::format("--join: {}; trying on", endpoints.error().what));
        for (const auto& endpoint : endpoints.value_or(std::vector<Endpoint>())) {
            auto address = UdpAddress::of(endpoint);
            if (write(pipe, &address, sizeof address) < 0) _exit(1);
        }
    }
    _exit(0);
}

void SeedResolver::on_answer() {
    UdpAddress address;
    if (read(answers_.get(), &address, sizeof address) == sizeof address) return handler_(address);
    loop_.unwatch_readable(answers_.get());
    answers_.reset();
}

}  // namespace omx
