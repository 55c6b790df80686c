#include <doctest/doctest.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "protocol/transport/link.h"
#include "protocol/transport/listener_owner.h"

using namespace omx;

TEST_CASE("listener owner: known before and after the accept, but not once the other end is closed") {
    for (const char* host : {"127.0.0.1", "::1", "::ffff:127.0.0.1"}) {
        CAPTURE(std::string(host));
        auto listener = listen_on({.host = host});
        if (!listener && std::string_view(host).contains(':')) continue;  // No IPv6 here.
        REQUIRE(listener);
        sockaddr_in6 name{};  // The port is at the same place in both families.
        socklen_t size = sizeof name;
        REQUIRE(getsockname(listener->get(), reinterpret_cast<sockaddr*>(&name), &size) == 0);
        auto client = connect_to({.host = host, .port = ntohs(name.sin6_port)}, 5000);
        REQUIRE(client);
        CHECK(is_local_connection(client->get()));
        CHECK(listener_uid(client->get()) == geteuid());
        UniqueFd server(accept4(listener->get(), nullptr, nullptr, SOCK_CLOEXEC));
        REQUIRE(server);
        CHECK(check_listener_owner(client->get()));
        server.reset();
        CHECK_FALSE(check_listener_owner(client->get()));
    }
}
