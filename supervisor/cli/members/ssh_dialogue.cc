#include "supervisor/cli/members/ssh_dialogue.h"

#include <csignal>

#include "protocol/base/text.h"
#include "protocol/transport/link.h"
#include "remote/daemon/main/ssh_node.h"
#include "supervisor/cli/service/node_drain.h"

namespace omx {
namespace {

constexpr std::string_view kSystem = "system", kProgress = "progress: ", kOccupied = "occupied: ";

}  // namespace

Result<SshLogin> log_in_by_ssh(SshSession& ssh, const std::string& place, std::string_view mode, ServiceKind service,
                               bool may_prompt) {
    bool prompts = may_prompt && has_terminal();
    SshLogin login{mode, service == ServiceKind::system ? kSystem : "personal", -1,
                   prompts && isatty(STDERR_FILENO) ? STDERR_FILENO : -1, prompts};
    if (auto in = ssh.connect(place, {kPatienceSeconds, may_prompt}, login); !in)
        return std::unexpected(Error{in.error().what, in.error().code == ETIMEDOUT ? kLoginTimedOut : kLoginFailed});
    return login;
}

Result<std::string> next_ssh_answer(SshSession& ssh, const SshLogin& login, const OnProgress& on_progress) {
    auto line = ssh.next_answer(login);
    for (; line && line->starts_with(kProgress); line = ssh.next_answer(login))
        on_progress(printable(line->substr(kProgress.size())));
    if (!line || !line->starts_with(kOccupied)) return line;
    return std::unexpected(Error{printable(line->substr(kOccupied.size())), kGuestsRemain});
}

int serve_ssh_dialogue(std::string_view service, const std::function<Status(ServiceKind)>& serve) {
    // A restart that has begun is finished, also if the connection breaks.
    for (int ignored : {SIGPIPE, SIGHUP}) std::signal(ignored, SIG_IGN);
    if (!say_to_tunnel(kSshReady)) return 1;
    auto done = serve(service == kSystem ? ServiceKind::system : ServiceKind::personal);
    if (!done)
        say_to_tunnel(std::string(done.error().code == kGuestsRemain ? kOccupied : kSshFailed) + done.error().what);
    return done ? 0 : 1;
}

void tell_progress_by_ssh(const std::string& line) { say_to_tunnel(std::string(kProgress) + line); }

}  // namespace omx
