#include "supervisor/links/node/node_channel.h"

#include <algorithm>

#include "protocol/base/present.h"
#include "protocol/cluster/system_service.h"
#include "protocol/security/handshakes.h"
#include "protocol/security/voucher.h"
#include "protocol/transport/listener_owner.h"
#include "supervisor/base/slow_io/served_settings.h"
#include "supervisor/links/node/greeting.h"

namespace omx {

namespace {

using Opened = Result<std::unique_ptr<Channel>>;

Result<UniqueFd> with_preface(Result<UniqueFd> socket, const NodeChannelOptions& options) {
    FrameHeader preface{.type = std::to_underlying(FrameType::files)};
    if (socket && options.for_files && write(socket->get(), &preface, sizeof preface) != sizeof preface)
        return fail_errno("can't write to the node");
    return socket;
}

Opened open_plain(const std::string& address, const NodeChannelOptions& options) {
    auto socket = OMX_VALUE(with_preface(connect_to_node(address, options.timeout_ms), options));
    return plain_channel(std::move(socket), options.patience_s);
}

Opened open_as_member(const ClusterKeys& keys, const Address& address, const NodeChannelOptions& options) {
    const auto& own = present(keys.identity);
    auto revocations = own ? keys.revocations : std::unexpected(own.error());
    auto known = revocations ? keys.addresses : std::unexpected(revocations.error());
    auto socket = OMX_VALUE(known ? with_preface(connect_to(address, options.timeout_ms), options)
                                  : std::unexpected(known.error()));
    auto name = address.text(), numbers = peer_address(socket.get()).value_or(name);
    bool is_local = is_local_connection(socket.get());
    auto link = open_secure_link(std::move(socket), *own, *revocations, options.timeout_ms, options.patience_s);
    if (link) {
        for (const auto& text : {name, numbers}) remember_member_address(keys, text);
        return link;
    }
    if (link.error().code != kSpeaksNoTls) return fail(fmt::format("node {} {}", name, link.error().what));
    if (std::ranges::count(*known, name) || std::ranges::count(*known, numbers))
        return fail(fmt::format("node {} {}, but a member was there before; if it has left, remove its lines from {}",
                                name, link.error().what, printable((keys.directory / "addresses").string())));
    if (options.plain == PlainLinks::never && !is_local)
        return fail(fmt::format("node {} {}", name, link.error().what));
    return open_plain(numbers, options);
}

Opened open_as_user(uid_t service, const Address& address, const NodeChannelOptions& options) {
    auto socket = OMX_VALUE(with_preface(connect_to(address, options.timeout_ms), options));
    auto name = address.text(), numbers = peer_address(socket.get()).value_or(name);
    bool is_local = is_local_connection(socket.get());
    auto link = open_vouched_link(std::move(socket), service, options.timeout_ms, options.patience_s);
    if (link) return link;
    auto why = fmt::format("node {} {}", name, link.error().what);
    if (link.error().code != kSpeaksNoTls) return fail(why);
    // On this machine the kernel tells whose node it is.
    if (is_local) return open_plain(numbers, options);
    if (options.plain == PlainLinks::never) return fail(why);
    auto answer = ask_for_voucher(service, {.address = name, .numbers = numbers});
    if (!answer) return fail(fmt::format("{}, and {}", why, answer.error().what));
    return answer->address_is_known ? fail(why + ", but a member was there before") : open_plain(numbers, options);
}

}  // namespace

bool has_cluster_identity() { return KeyStore::of_user().is_member() || system_service_in_use(); }

Opened open_node_channel(const std::string& text, const NodeChannelOptions& options) {
    auto address = OMX_VALUE(Address::parse(text));
    if (address.is_unix) return open_plain(text, options);
    if (auto keys = current_keys(); keys.identity) return open_as_member(keys, address, options);
    auto service = system_service_in_use();
    return service ? open_as_user(*service, address, options) : open_plain(text, options);
}

bool is_exposed(const Link& link) { return link.fd() >= 0 && !link.key() && !is_local_connection(link.fd()); }

}  // namespace omx
