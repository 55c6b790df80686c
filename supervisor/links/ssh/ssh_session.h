// One run of the user's ssh, from the login to the moment at which its standard input and output carry a link. It owns
// the ssh process.
#pragma once
#include <chrono>
#include <string>
#include <vector>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/links/ssh/ssh_command.h"

namespace omx {

// The code of a login's error if the node to rejoin has ended.
constexpr int kSshNodeGone = ESRCH;

struct SshLogin {
    std::string_view mode, id;  // For ssh_node_main.
    int cancel = -1;            // The login is given up when this descriptor is hung up.
    int terminal = -1;          // Gets ssh's messages and our progress.
    bool prompts = false;       // A person may be typing, so there is no time limit.
};

// Whether ssh could prompt.
bool has_terminal();

class SshSession {
public:
    SshSession() = default;
    SshSession(const SshSession&) = delete;
    SshSession& operator=(const SshSession&) = delete;
    ~SshSession() { end(std::chrono::milliseconds(0)); }

    // Copies this program to the far end if it is missing there. It tries again if a busy sshd drops the connection.
    Status connect(std::string_view place, const SshOptions&, const SshLogin&);
    // For a far end that goes on talking in lines. One that begins with kSshFailed is an error.
    Result<std::string> next_answer(const SshLogin&);
    Status send_line(const std::string&, const SshLogin&);
    int stream() const { return stream_.get(); }
    // Closes the stream, and kills ssh if it has not exited within that time.
    void end(std::chrono::milliseconds patience);

private:
    Status start(const std::vector<std::string>& command);
    Status log_in(const SshLogin&);
    Status await(short events, const SshLogin&);
    void take_messages(const SshLogin&);
    Result<std::string> next_marked_line(const SshLogin&);
    Status send_program(int program, off_t bytes, const SshLogin&);
    std::unexpected<Error> ended(const SshLogin&);

    pid_t pid_ = 0;
    UniqueFd stream_, messages_;
    std::string said_;  // The end of ssh's standard error.
};

}  // namespace omx
