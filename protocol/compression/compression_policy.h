// Decides whether a link compresses its next frame (docs/internals/protocol.md, "Compression"). It compares the time
// that the network takes for the bytes saved with the time that compressing takes. Times are in seconds.
#pragma once
#include <array>
#include <cstddef>
#include <optional>

namespace omx {

// What TCP has measured.
struct NetworkSample {
    double busy_time = 0;  // With data under way, other than while the receiver had no room.
    double round_trip = 0;
    double bytes_per_second = 0;
};

class CompressionPolicy {
public:
    // The socket has taken these bytes, after it had been full for so long. True: a window is to be ended.
    bool note_sent(size_t bytes, double waited);
    // A Unix socket, such as that of an ssh tunnel, has no sample.
    void end_window(const std::optional<NetworkSample>&);
    // Is asked once for each frame that could be compressed.
    bool should_try(size_t bytes);
    void note_try(size_t saved_bytes, double cpu_time);

private:
    double time_on_network(const NetworkSample&);

    size_t window_bytes_ = 0;
    unsigned window_sends_ = 0;
    double window_wait_ = 0, former_busy_time_ = 0;
    std::array<double, 3> recent_waits_{};  // For each byte, in the last windows.
    double wait_per_byte_ = 0;
    size_t bytes_since_measured_ = 0;
    unsigned pause_ = 0, frames_to_skip_ = 0;
};

}  // namespace omx
