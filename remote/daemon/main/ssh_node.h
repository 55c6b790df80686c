// The far end of an ssh tunnel (docs/reference/ssh.md). sshd runs it for each connection: it starts a node for one job,
// or finds that node again, and then joins its own standard input and output to it.
#pragma once
#include <string_view>

namespace omx {

// The first argument. The others are kSshStart or kSshRejoin, and the tunnel's id.
constexpr std::string_view kSshNodeArgument = "--ssh-node";
constexpr std::string_view kSshStart = "start", kSshRejoin = "rejoin";

// Begins each line that the far end says to the tunnel. A login shell may print other lines before.
constexpr std::string_view kSshMark = "omxsup-ssh: ";
// The link's bytes follow this line.
constexpr std::string_view kSshReady = "ready";
// The node has ended, so its job cannot rejoin.
constexpr std::string_view kSshGone = "gone";

// Writes a line behind kSshMark.
bool say_to_tunnel(std::string_view);

int ssh_node_main(std::string_view mode, std::string_view id);

}  // namespace omx
