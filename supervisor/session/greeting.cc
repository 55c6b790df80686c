#include "supervisor/session/greeting.h"
#include "loader/os/cpu.h"
#include "loader/procfs/warm_up.h"
#include "supervisor/base/home_clocks.h"
#include "loader/os/scheduling.h"
#include <fstream>
#include <poll.h>
#include <sys/utsname.h>
#include <unistd.h>

namespace omx {

namespace {
constexpr int kHeapAhead = 128 << 10;        // what a job of one command takes
}

std::string first_line(const char* path) {
    std::ifstream file(path);
    std::string line;
    std::getline(file, line);
    return line;
}

Result<UniqueFd> reach_node(const std::string& text, bool own_user_only) {
    constexpr int kLookMs = 5;
    auto address = Address::parse(text);
    auto connection = address ? connect_to(*address, kConnectMs) : std::unexpected(address.error());
    if (!connection || !own_user_only) return connection;
    // The kernel names the owner only once the node has accepted the connection.
    auto user = peer_uid(connection->get());
    pollfd ended{connection->get(), POLLIN, 0};
    for (int waited_ms = 0; !user && waited_ms < kConnectMs && poll(&ended, 1, kLookMs) <= 0; waited_ms += kLookMs)
        user = peer_uid(connection->get());
    if (user && *user == geteuid()) return connection;
    return fail(fmt::format("node {} is no process of this user", text));
}

Hello hello_of_home(std::string command) {
    Hello h;
    h.uid = geteuid();
    h.pid_max = static_cast<uint32_t>(strtoul(first_line("/proc/sys/kernel/pid_max").c_str(), nullptr, 10));
    h.job = static_cast<uint32_t>(getpid());
    auto numbers = cpu_numbers();
    h.cpus = numbers.cpus;
    h.memory_nodes = numbers.memory_nodes;
    h.cpu = cpu_features();
    utsname u{};
    uname(&u);
    h.host = u.nodename;
    h.kernel = u.release;
    h.boot_id = first_line("/proc/sys/kernel/random/boot_id");
    h.command = std::move(command);
    if (h.command.size() > 1000) h.command.resize(1000);
    return h;
}

Result<Hello> hello_of_node(const Frame& first, const std::string& node) {
    if (first.type == FrameType::refuse) {
        auto refuse = Refuse::decode(first.body);
        return fail(fmt::format("node {} refuses: {}", node, refuse ? refuse->reason : "no reason given"));
    }
    if (first.type != FrameType::hello) return fail(fmt::format("node {} does not speak our protocol", node));
    auto hello = Hello::decode(first.body);
    if (!hello) return std::unexpected(hello.error());
    if (hello->version != kProtocolVersion)
        return fail(fmt::format("node {} speaks protocol version {}, we speak {}: install the same omxsup on both",
                                node, hello->version, kProtocolVersion));
    return hello;
}

Result<Hello> greet(Link& link, const std::string& node, const Hello& ours) {
    link.send(FrameType::hello, 0, ours);
    warm_up(kHeapAhead);
    auto frame = link.receive_wait(kHelloMs);
    if (!frame) return fail(fmt::format("node {} did not answer: {}", node, frame.error().what));
    auto hello = hello_of_node(*frame, node);
    if (hello) link.send(FrameType::clock, 0, home_clocks(hello->asked));
    return hello;
}

void say_job_is_over(Link& link, FrameType word, int patience_ms) {
    link.send(word, 0, View());
    (void)link.flush(patience_ms);
}

}  // namespace omx
