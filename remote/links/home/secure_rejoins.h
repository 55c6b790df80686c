// Connections that claim to continue an encrypted link. Anybody who has watched a rejoin knows the session's token, so
// the link keeps its connection until one of these has proved that it knows the job's secret. It owns the handshakes.
#pragma once
#include <list>

#include "protocol/security/tls_channel.h"

namespace omx {

class SecureRejoins {
public:
    // A further one displaces the oldest.
    static constexpr size_t kMost = 8;
    using OnProved = std::function<void(std::unique_ptr<Channel>, uint64_t frames_there)>;

    SecureRejoins(Loop& loop, OnProved on_proved) : loop_(loop), on_proved_(std::move(on_proved)) {}
    ~SecureRejoins() { drop_all(); }
    SecureRejoins(const SecureRejoins&) = delete;
    SecureRejoins& operator=(const SecureRejoins&) = delete;

    // The handshake fails unless home has really sent `frames_there`.
    void add(UniqueFd, const LinkKey&, uint64_t frames_there, unsigned patience_s);

private:
    struct Attempt {
        std::unique_ptr<TlsChannel> channel;
        uint64_t frames_there = 0;
    };
    using Place = std::list<Attempt>::iterator;
    void on_readable(Place);
    Attempt take(Place);
    void drop_all();

    Loop& loop_;
    OnProved on_proved_;
    std::list<Attempt> attempts_;
};

}  // namespace omx
