#include "supervisor/cli/service/link_traffic.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include <array>
#include <cstring>
#include <optional>
#include <span>

#include "protocol/base/unique_fd.h"

namespace omx {
namespace {

using NetlinkBytes = std::span<const std::byte>;

// The kernel's tcp_info, of which glibc declares only the beginning.
struct TcpByteCounts {
    std::array<uint8_t, 120> before;
    uint64_t acknowledged, received;
};

template <class Record>
std::optional<Record> record_at(NetlinkBytes bytes) {
    if (bytes.size() < sizeof(Record)) return std::nullopt;
    Record record{};
    std::memcpy(&record, bytes.data(), sizeof record);
    return record;
}

NetlinkBytes behind_record(NetlinkBytes bytes, size_t size) {
    return bytes.subspan(std::min<size_t>(NLMSG_ALIGN(size), bytes.size()));
}

uint64_t bytes_of_connection(NetlinkBytes message, uint16_t port) {
    auto connection = record_at<inet_diag_msg>(message);
    if (!connection || ntohs(connection->id.idiag_sport) != port) return 0;
    for (auto rest = behind_record(message, sizeof(inet_diag_msg)); auto attribute = record_at<rtattr>(rest);) {
        auto counts = record_at<TcpByteCounts>(behind_record(rest, sizeof(rtattr)));
        if (attribute->rta_type == INET_DIAG_INFO && counts) return counts->acknowledged + counts->received;
        rest = behind_record(rest, std::max<size_t>(attribute->rta_len, sizeof(rtattr)));
    }
    return 0;
}

uint64_t bytes_in_family(uint8_t family, uint16_t port) {
    UniqueFd kernel(socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
    struct {
        nlmsghdr header;
        inet_diag_req_v2 body;
    } request{};
    request.header = {sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST | NLM_F_DUMP, 0, 0};
    request.body = {family, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0, 1 << TCP_ESTABLISHED, {}};
    if (!kernel || send(kernel.get(), &request, sizeof request, 0) < 0) return 0;
    uint64_t sum = 0;
    std::array<std::byte, 1 << 15> answer{};
    for (ssize_t got = 0; (got = recv(kernel.get(), answer.data(), answer.size(), 0)) > 0;)
        for (NetlinkBytes rest(answer.data(), static_cast<size_t>(got)); auto header = record_at<nlmsghdr>(rest);) {
            size_t size = header->nlmsg_len;
            if (header->nlmsg_type != SOCK_DIAG_BY_FAMILY || size < sizeof(nlmsghdr) || size > rest.size()) return sum;
            sum += bytes_of_connection(behind_record(rest.first(size), sizeof(nlmsghdr)), port);
            rest = behind_record(rest, size);
        }
    return sum;
}

}  // namespace

uint64_t bytes_through_port(uint16_t port) { return bytes_in_family(AF_INET, port) + bytes_in_family(AF_INET6, port); }

}  // namespace omx
