#include "supervisor/programs/wide/escape_notices.h"

#include <algorithm>

#include "supervisor/links/node/job_report.h"
#include "supervisor/programs/wide/outside_servers.h"

namespace omx {
namespace {

struct Advice {
    OutsideServer server;
    std::string_view text;
};
constexpr std::array kNotices{
    Advice{OutsideServer::tmux,
           "this tmux server runs outside the job, so the work in its windows stays at home; use `omxsup run` inside "
           "a window, or start another server with `tmux -L NAME`"},
    Advice{OutsideServer::screen,
           "this screen session runs outside the job, so the work in its windows stays at home; use `omxsup run` "
           "inside a window, or start another session with `screen -m`"},
    Advice{OutsideServer::privileged_screen,
           "screen is setuid or setgid here and leaves the job, so the work in its windows stays at home; use "
           "`omxsup run` inside a window"},
    Advice{OutsideServer::docker,
           "Docker's daemon runs containers outside the job, so their work does not spread; run the image with "
           "`apptainer exec docker://IMAGE COMMAND` instead"},
};

}  // namespace

void EscapeNotices::on_exec(const DeputyProcess& p, ExecutedProgram& program, const Judgement& judged) {
    if (setup_.node_name.empty() && setup_.daemon.empty()) return;
    // Without --wide, a script's output stays that of its command.
    if (!p.steering.is_wide && !isatty(setup_.messages.get())) return;
    auto server = outside_server_of(p.pid, program.status().name(), judged.hold == Hold::exec_again);
    const auto* notice = std::ranges::find(kNotices, server, &Advice::server);
    if (notice != kNotices.end()) say(std::string(notice->text));
}

void EscapeNotices::say(const std::string& line) {
    if (!std::ranges::count(kNotices, line, &Advice::text) || given_.insert(line).second) report_.say_for_job(line);
}

}  // namespace omx
