// omxsup is one file without shared libraries, that runs wherever the kernel is new enough. So it can't load this
// machine's name services (/etc/nsswitch.conf), whose libraries belong to its libc; getent(1) asks them for us.
#include "protocol/transport/hosts.h"
#include "protocol/base/child_process.h"
#include "protocol/base/words.h"
#include <arpa/inet.h>
#include <cstring>
#include <net/if.h>
#include <netinet/in.h>
#include <optional>
#include <sstream>

namespace omx {

namespace {

Endpoint endpoint(const auto& name) {
    Endpoint e{{}, sizeof name};
    std::memcpy(&e.name, &name, sizeof name);
    return e;
}

// What a command says on its standard output.
Result<std::string> answer_of(std::vector<std::string> words) {
    auto pipe = OMX_VALUE(make_pipe());
    auto pid = OMX_VALUE(spawn({std::move(words), {SpawnRequest::kInherited, pipe.writer.get()}}));
    pipe.writer.reset();
    auto said = read_to_end(pipe.reader.get());
    reap_child(pid);
    return said;
}

}  // namespace

std::optional<Endpoint> numeric_endpoint(const std::string& host, uint16_t port) {
    sockaddr_in v4{.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {}, .sin_zero = {}};
    if (inet_pton(AF_INET, host.c_str(), &v4.sin_addr) == 1) return endpoint(v4);
    sockaddr_in6 v6{};
    v6.sin6_family = AF_INET6, v6.sin6_port = htons(port);
    auto scope = host.find('%');
    if (inet_pton(AF_INET6, host.substr(0, scope).c_str(), &v6.sin6_addr) != 1) return std::nullopt;
    if (scope != host.npos && (v6.sin6_scope_id = if_nametoindex(host.c_str() + scope + 1)) == 0) return std::nullopt;
    return endpoint(v6);
}

Result<Endpoint> Endpoint::of(int socket, int (*ask)(int, sockaddr*, socklen_t*)) {
    Endpoint e{{}, sizeof e.name};
    if (ask(socket, reinterpret_cast<sockaddr*>(&e.name), &e.bytes) != 0) return fail_errno("asking who is connected");
    return e;
}

std::string Endpoint::host() const {
    const void* v4 = &reinterpret_cast<const sockaddr_in&>(name).sin_addr;
    const void* v6 = &reinterpret_cast<const sockaddr_in6&>(name).sin6_addr;
    char text[INET6_ADDRSTRLEN];
    return inet_ntop(family(), family() == AF_INET6 ? v6 : v4, text, sizeof text) ? text : "";
}

// Both families have it at the same offset.
uint16_t Endpoint::port() const { return ntohs(reinterpret_cast<const sockaddr_in&>(name).sin_port); }

Result<std::vector<Endpoint>> endpoints_of(const std::string& host, uint16_t port) {
    if (auto e = numeric_endpoint(host, port)) return std::vector{*e};
    auto unknown = [&](std::string_view why) {
        return std::unexpected(Error{fmt::format("host '{}' can't be looked up ({}): give a name that this machine knows, "
                                                 "or a numeric address", host, why), EHOSTUNREACH});
    };
    if (host.starts_with('-')) return unknown("no name begins so");
    auto answer = answer_of({"getent", "ahosts", host});
    if (!answer) return unknown(answer.error().what);
    std::vector<Endpoint> found;                    // a line for each kind of socket: 127.0.0.1 STREAM localhost
    for (auto& line : split(*answer)) {
        std::string address, kind;
        std::istringstream(line) >> address >> kind;
        auto e = kind == "STREAM" ? numeric_endpoint(address, port) : std::nullopt;
        if (e) found.push_back(*e);
    }
    if (found.empty()) return unknown("no name service has an address of it");
    return found;
}

}  // namespace omx
