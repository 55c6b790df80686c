#include "protocol/compression/link_compression.h"

#include <ctime>

#include "protocol/base/monotonic.h"

namespace omx {
namespace {

double thread_cpu_seconds() {
    timespec time{};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) / 1e9;
}

}  // namespace

void LinkCompression::note_sent(size_t bytes, bool is_full) {
    double now = full_since_ || is_full ? monotonic_seconds() : 0;
    policy_.note_sent(bytes, now - full_since_.value_or(now));
    full_since_ = is_full ? std::optional(now) : std::nullopt;
}

View LinkCompression::pack(FrameType type, View head, View tail) {
    size_t bytes = head.size() + tail.size();
    if (!is_compressible(type, bytes) || !policy_.should_try(bytes)) return {};
    double start = thread_cpu_seconds();
    auto packed = codec_.pack(type, head, tail);
    policy_.note_try(packed.empty() ? 0 : bytes - packed.size(), thread_cpu_seconds() - start);
    return packed;
}

}  // namespace omx
