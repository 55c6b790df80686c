// Reads the command lines of clients that have a server do their work.
#pragma once
#include "supervisor/programs/wide/pool_commands.h"

namespace omx {

// The values of tmux's -S and -L. Either may be empty.
struct TmuxSocket {
    std::string path, name;
};
// Empty if the command starts no work, as `tmux ls`.
std::optional<TmuxSocket> tmux_socket_for_work(CommandWords);

// The beginning of the name of the running session that screen would give work to. `current` is $STY. Nothing if it
// makes a new session, or starts no work.
std::optional<std::string> screen_session_for_work(CommandWords, const std::string& current);

bool gives_docker_work(CommandWords);

}  // namespace omx
