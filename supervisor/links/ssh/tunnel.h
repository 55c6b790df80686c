// A tunnel is a process that makes an ssh host look like a node on a unix socket of this machine, for one job
// (docs/reference/ssh.md). It owns that socket and the ssh session, and starts another session when the job rejoins.
#pragma once
#include <string>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

// Replaces each ssh place by the address of a new tunnel, and leaves other addresses as they are. It returns when all
// have logged in or failed. A tunnel that gets no job ends soon after this process has ended or executed a program.
std::vector<Result<std::string>> open_tunnels(const std::vector<std::string>& places, unsigned patience_s);

inline Result<std::string> open_tunnel(const std::string& place, unsigned patience_s) {
    return open_tunnels({place}, patience_s).front();
}

}  // namespace omx
