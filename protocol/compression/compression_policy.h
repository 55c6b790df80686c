// Decides whether a link compresses its next frame (docs/protocol.md, "Compression"). It compares the time that the
// link waits for its socket with the time that compressing takes. It reads no clock, and times are in seconds.
#pragma once
#include <array>
#include <cstddef>

namespace omx {

class CompressionPolicy {
public:
    // The socket has taken these bytes, after it had been full for so long. True: a window is to be ended.
    bool note_sent(size_t bytes, double waited);
    // The network has caused at most this much of the window's waits.
    void end_window(double network_time);
    // Is asked once for each frame that could be compressed.
    bool should_try(size_t bytes);
    void note_try(size_t saved_bytes, double cpu_time);

private:
    size_t window_bytes_ = 0;
    double window_wait_ = 0;
    std::array<double, 3> recent_waits_{};  // For each byte, in the last windows.
    double wait_per_byte_ = 0;
    size_t bytes_since_measured_ = 0;
    unsigned pause_ = 0, frames_to_skip_ = 0;
};

}  // namespace omx
