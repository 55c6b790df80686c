// One connection's life on the node: the session process makes the namespaces and stays outside as the worker's parent;
// the worker inside exchanges hellos and serves until the link ends.
#pragma once
#include "protocol/wire/frames.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "remote/base/task_board.h"
#include "remote/daemon/main/node.h"

namespace omx {

// The number with which a pipe comes over `door` ahead of an encrypted link's socket. It holds the LinkKey.
constexpr uint64_t kKeyComesFirst = 1;

struct SessionSetup {
    UniqueFd socket;           // connected to a supervisor; or
    UniqueFd door;             // a unix socket over which it will come: the session is made in advance
    UniqueFd cache;            // the worker's end of the cache's socketpair; invalid: no cache
    UniqueFd side_door;        // over it come further connections for the same worker
    SessionToken token{};      // what the daemon knows them by
    UniqueFd news;             // write end of a pipe: the worker tells its job's name, its command and home's boot id, a line each; may be invalid
    std::optional<LinkKey> key;
    TaskQuota tasks;
    UniqueFd exports;          // to the file server; invalid: the node exports nothing

    std::vector<int> descriptors() const {
        std::vector<int> all;
        for (auto* fd : {&socket, &door, &cache, &side_door, &news, &exports})
            if (*fd) all.push_back(fd->get());
        return all;
    }
};

// In a forked process of its own; returns the status to exit with. See stop_signals.h for its signals.
int run_session(SessionSetup, const NodeOptions&);

// Makes a sandbox as for a job, and ends it again. The error says what is in the way.
Status try_sandbox(const NodeOptions&);

// Is the peer a process of our own user on this machine? To be asked outside the sandbox, which sees neither.
Status check_peer(int socket);

std::string node_name(const NodeOptions&);

}  // namespace omx
