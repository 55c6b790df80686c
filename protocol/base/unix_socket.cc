#include "protocol/base/unix_socket.h"

#include <sys/un.h>

namespace omx {

bool attach_socket(int socket, std::string_view name, AttachSocket attach) {
    sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
    const auto bytes = offsetof(sockaddr_un, sun_path) + name.copy(address.sun_path, sizeof address.sun_path);
    if (name.starts_with('@')) address.sun_path[0] = '\0';
    return attach(socket, reinterpret_cast<const sockaddr*>(&address), static_cast<socklen_t>(bytes)) == 0;
}

Result<UniqueFd> abstract_socket(const std::string& name, AttachSocket attach, int type) {
    UniqueFd made(socket(AF_UNIX, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (!made || !attach_socket(made.get(), '@' + name, attach)) return fail_errno(name);
    return made;
}

Result<UniqueFd> abstract_listener(const std::string& name, int type) {
    auto made = abstract_socket(name, bind, type);
    if (made && listen(made->get(), SOMAXCONN) < 0) return fail_errno(name);
    return made;
}

Result<ucred> peer_credentials(int socket) {
    ucred peer{};
    socklen_t bytes = sizeof peer;
    if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &bytes) < 0) return fail_errno("SO_PEERCRED");
    return peer;
}

}  // namespace omx
