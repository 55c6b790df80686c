// Joins two new TAP devices like a cable with a delay, since many kernels lack netem. It prints a line when they exist.
// bench_wire DEVICE DEVICE MICROSECONDS
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <string>

namespace {

using Clock = std::chrono::steady_clock;

struct Packet {
    Clock::time_point due;
    int target;
    std::string bytes;
};

// With these offloads a packet has up to 64 KiB, so that the copying takes little of the hosts' CPUs.
int create_tap(const char* name) {
    ifreq request{};
    request.ifr_flags = IFF_TAP | IFF_NO_PI | IFF_VNET_HDR;
    snprintf(request.ifr_name, sizeof request.ifr_name, "%s", name);
    const int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (fd >= 0 && ioctl(fd, TUNSETIFF, &request) == 0 && ioctl(fd, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4) == 0)
        return fd;
    perror("bench_wire: cannot create a TAP device");
    exit(1);
}

}  // namespace

int main(int argc, char** argv) {
    if (argc != 4) return 2;
    std::array<pollfd, 2> ends{{{create_tap(argv[1]), POLLIN, 0}, {create_tap(argv[2]), POLLIN, 0}}};
    const std::chrono::microseconds delay(atoi(argv[3]));
    const sched_param priority{.sched_priority = 1};
    if (sched_setscheduler(0, SCHED_FIFO, &priority) < 0) perror("bench_wire: busy hosts will lengthen the delay");
    prctl(PR_SET_TIMERSLACK, 1);
    dprintf(STDOUT_FILENO, "up\n");
    std::deque<Packet> held;
    std::string buffer(128 << 10, '\0');
    for (;;) {
        const timespec wait{0, held.empty() ? 0 : std::max(0L, (held.front().due - Clock::now()).count())};
        ppoll(ends.data(), ends.size(), held.empty() ? nullptr : &wait, nullptr);
        for (size_t end = 0; end < ends.size(); end++) {
            const auto size = ends[end].revents ? read(ends[end].fd, buffer.data(), buffer.size()) : 0;
            if (size > 0) held.push_back({Clock::now() + delay, ends[1 - end].fd, buffer.substr(0, size)});
        }
        for (; !held.empty() && held.front().due <= Clock::now(); held.pop_front()) {
            // A device that is not up yet drops the packet, as a cable would.
            [[maybe_unused]] const auto sent =
                write(held.front().target, held.front().bytes.data(), held.front().bytes.size());
        }
    }
}
