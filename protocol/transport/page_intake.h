// A process's pages on their way from a socket into its memory. We could only copy them twice: out of the socket, and into the
// process. So the kernel hands them on to a pipe by reference (splice(2)), and the process reads that itself.
#pragma once
#include "protocol/base/bytes.h"
#include "protocol/base/unique_fd.h"
#include <chrono>
#include <functional>
#include <optional>

namespace omx {

class Channel;

class PageIntake {
public:
    // A process that takes longer for one read has a poor priority, say, and others are waiting for us meanwhile.
    static constexpr std::chrono::milliseconds kPatience{20};

    // Ahead of its read the process has its pages made in one go, which is quicker than a fault for each: madvise(2) of these.
    static constexpr uint64_t kPopulate = 23;      // MADV_POPULATE_WRITE, Linux 5.14
    static std::pair<uint64_t, uint64_t> pages_of(uint64_t address, size_t bytes) { return {address & ~4095ull, bytes + address % 4096}; }

    struct Process {
        // Has it read(2) so many bytes of the pipe to there, as far as it can. False: it is not to be asked again.
        std::function<bool(uint64_t address, size_t bytes)> reads;
        // All that it hasn't read: what it may not write to, say.
        std::function<bool(uint64_t address, View)> write;
    };
    // The ends of a pipe that doesn't block, of which the process has the reading one, too.
    PageIntake(UniqueFd reading, UniqueFd writing, Process);

    // Whether it is of any use still.
    bool is_open() const { return open_; }
    // What comes next belongs there.
    void go_to(uint64_t address);
    // As Channel::receive.
    ssize_t receive(Channel&, size_t most);
    // What has been received already.
    void put(View);
    // All that has come is in the process afterwards,
    void flush();
    // unless that has ever failed.
    bool is_whole() const { return whole_; }

private:
    std::optional<UniqueFd> ticket_;   // For the pipe's size (protocol/base/allowance.h).
    UniqueFd reading_, writing_;
    Process process_;
    uint64_t address_ = 0;             // of the first byte in the pipe
    size_t bytes_ = 0;                 // in there
    bool open_ = true, whole_ = true;
};

}  // namespace omx
