#include "supervisor/links/node/node_finder.h"

#include <netinet/in.h>
#include <netinet/tcp.h>

namespace omx {

namespace {

constexpr std::chrono::seconds kFinderPeriod{2};

bool awaits_acknowledgement(int socket) {
    tcp_info info{};
    socklen_t size = sizeof info;
    return getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 && (info.tcpi_retransmits || info.tcpi_probes);
}

}  // namespace

void NodeFinder::start() {
    if (!link_.key()) return;
    address_ = peer_address(link_.fd()).value_or("");
    next_look_.ring_in(kFinderPeriod);
}

void NodeFinder::look() {
    question_.reset();
    if (!link_.key()) return;
    next_look_.ring_in(kFinderPeriod);
    if (!hooks_.is_broken() && !awaits_acknowledgement(link_.fd())) return;
    if (auto socket = connect_to_daemon(daemon_socket_name()))
        question_.emplace(std::move(*socket), loop_, std::bind_front(&NodeFinder::on_answer, this), [] {})
            .send({MembersQuery{}});
}

void NodeFinder::on_answer(const DaemonMessage& message) {
    const auto* list = std::get_if<MemberList>(&message.body);
    if (!list || !link_.key()) return;
    for (const auto& member : list->members) {
        if (member.key != link_.key()->peer || member.is_home || member.address == address_) continue;
        auto address = Address::parse(member.address);
        auto endpoints = address ? endpoints_of(address->host, address->port) : std::unexpected(address.error());
        if (endpoints && !endpoints->empty()) hooks_.on_found(endpoints->front());
    }
}

}  // namespace omx
