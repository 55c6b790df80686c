#include "protocol/compression/link_compression.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <ctime>

#include "protocol/base/clocks.h"

namespace omx {
namespace {

std::optional<NetworkSample> sample_network(int socket) {
    tcp_info info{};
    socklen_t size = sizeof info;
    if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) != 0) return std::nullopt;
    return NetworkSample{static_cast<double>(info.tcpi_busy_time - info.tcpi_rwnd_limited) / 1e6,
                         info.tcpi_min_rtt / 1e6, static_cast<double>(info.tcpi_delivery_rate)};
}

}  // namespace

void LinkCompression::note_sent(int socket, size_t bytes, bool is_full) {
    double now = full_since_ || is_full ? monotonic_seconds() : 0;
    if (policy_.note_sent(bytes, now - full_since_.value_or(now))) policy_.end_window(sample_network(socket));
    full_since_ = is_full ? std::optional(now) : std::nullopt;
}

View LinkCompression::pack(FrameType type, View head, View tail) {
    size_t bytes = head.size() + tail.size();
    if (!is_compressible(type, bytes) || !policy_.should_try(bytes)) return {};
    double start = as_seconds(thread_cpu_time());
    auto packed = codec_.pack(type, head, tail);
    policy_.note_try(packed.empty() ? 0 : bytes - packed.size(), as_seconds(thread_cpu_time()) - start);
    return packed;
}

}  // namespace omx
