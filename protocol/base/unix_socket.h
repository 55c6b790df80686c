// Unix sockets by their names, and who is at their other end.
#pragma once
#include <sys/socket.h>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// It is bind or connect.
using AttachSocket = int (*)(int, const sockaddr*, socklen_t);
// A name that begins with '@' is in the abstract namespace, and any other is a path. After a failure errno says why.
bool attach_socket(int socket, std::string_view name, AttachSocket);

// These take an abstract name without its '@', and give a non-blocking socket.
Result<UniqueFd> abstract_socket(const std::string& name, AttachSocket, int type = SOCK_STREAM);
Result<UniqueFd> abstract_listener(const std::string& name, int type = SOCK_STREAM);

// As they were when the peer connected, or began to listen.
Result<ucred> peer_credentials(int socket);

}  // namespace omx
