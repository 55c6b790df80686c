// What `cluster add`, `upgrade`, `start`, `stop` and `destroy` have in common over ssh: one login, over which omxsup on
// both ends exchanges lines.
#pragma once
#include "supervisor/cli/service/node_service.h"
#include "supervisor/links/ssh/ssh_session.h"

namespace omx {

// The codes of an error if ssh did not get as far as starting omxsup. A password cannot help after a time-out, and a
// login that may prompt for one would wait for ever.
constexpr int kLoginFailed = EACCES, kLoginTimedOut = ETIME;
inline bool is_login_failure(const Error& error) { return error.code == kLoginFailed || error.code == kLoginTimedOut; }

// `mode` is for the far end (remote/daemon/main/ssh_node.h).
Result<SshLogin> log_in_by_ssh(SshSession&, const std::string& place, std::string_view mode, ServiceKind,
                               bool may_prompt);
// The next line that tells of no progress. An error keeps the code kGuestsRemain.
Result<std::string> next_ssh_answer(SshSession&, const SshLogin&, const OnProgress&);

// The far end. It returns the exit status.
int serve_ssh_dialogue(std::string_view service, const std::function<Status(ServiceKind)>& serve);
void tell_progress_by_ssh(const std::string&);

}  // namespace omx
