#include "supervisor/links/node/node_trust.h"

#include "protocol/transport/listener_owner.h"

namespace omx {
namespace {
bool other_users_are_trusted = false;
}

void trust_other_users(bool trust) { other_users_are_trusted = trust; }

bool trusts_other_users() { return other_users_are_trusted; }

Status check_node_owner(int socket, std::string_view address) {
    auto checked = other_users_are_trusted ? Status() : check_listener_owner(socket);
    if (checked) return {};
    return fail(fmt::format("node {} {}; a node can act in your name, so start your own or add --insecure", address,
                            checked.error().what));
}

}  // namespace omx
