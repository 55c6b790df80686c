#include "supervisor/links/node/greeting.h"
#include "loader/os/cpu.h"
#include "loader/os/cpu_usage.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/base/os/home_clocks.h"
#include "loader/os/scheduling.h"
#include "protocol/transport/listener_owner.h"
#include "protocol/wire/release_check.h"
#include "supervisor/links/node/node_trust.h"
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/utsname.h>
#include <unistd.h>

namespace omx {

namespace {
}

Result<UniqueFd> connect_to_node(const std::string& text, int timeout_ms) {
    auto address = Address::parse(text);
    auto connection = address ? connect_to(*address, timeout_ms) : std::unexpected(address.error());
    if (connection) OMX_TRY(check_node_owner(connection->get(), text));
    return connection;
}

Status check_node_is_ours(const std::string& text) {
    auto connection = OMX_VALUE(connect_to_node(text));
    if (is_local_connection(connection.get()) && listener_uid(connection.get()) == geteuid()) return {};
    return fail(fmt::format("node {} is no process of this user", text));
}

Hello hello_of_home(std::string command) {
    Hello h;
    h.uid = geteuid();
    h.pid_max = static_cast<uint32_t>(kernel_setting("/proc/sys/kernel/pid_max", 0));
    h.job = static_cast<uint32_t>(getpid());
    auto numbers = cpu_numbers();
    h.cpus = numbers.cpus;
    h.memory_nodes = numbers.memory_nodes;
    h.cpu = cpu_features();
    h.features = Features::all();
    if (!read_proc_file("/proc/self/mounts").contains(" fuse.omxsup ")) h.features.remove(Feature::exports);
    utsname u{};
    uname(&u);
    h.host = u.nodename;
    h.kernel = u.release;
    h.boot_id = first_line("/proc/sys/kernel/random/boot_id");
    h.command = std::move(command);
    if (h.command.size() > 1000) h.command.resize(1000);
    return h;
}

Result<Hello> hello_of_node(const Frame& first, const std::string& address) {
    auto node = place_of_address(address);
    if (first.type == FrameType::refuse) {
        auto refuse = decode<Refuse>(first.body);
        return fail(fmt::format("node {} refuses: {}", node, refuse ? refuse->reason : "no reason given"));
    }
    if (first.type != FrameType::hello) return fail(fmt::format("node {} does not speak our protocol", node));
    auto hello = decode<Hello>(first.body);
    if (!hello) return std::unexpected(hello.error());
    hello->host = printable(hello->host);
    OMX_TRY(version_with(*hello, fmt::format("node {}", node), "this machine"));
    return hello;
}

Result<Hello> greet(Link& link, const std::string& node, const Hello& ours) {
    link.send(FrameType::hello, 0, ours);
    auto frame = link.receive_wait(kHelloMs);
    if (!frame) return fail(fmt::format("node {} did not answer: {}", place_of_address(node), frame.error().what));
    auto hello = hello_of_node(*frame, node);
    if (hello && hello->features.has(Feature::compression)) link.allow_compression();
    if (hello) link.send(FrameType::clock, 0, home_clocks(hello->asked));
    return hello;
}

void say_job_is_over(Link& link, int patience_ms) {
    link.send(FrameType::over, 0, View());
    if (!link.flush(patience_ms)) return;
    // Closing with unread input resets the connection, and TCP then drops what it has not sent yet.
    constexpr int kUnsentBytes = 1, kLingerMs = 1000;
    pollfd all_sent{link.fd(), POLLOUT, 0};
    if (setsockopt(link.fd(), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &kUnsentBytes, sizeof kUnsentBytes) == 0) poll(&all_sent, 1, kLingerMs);
}

}  // namespace omx
