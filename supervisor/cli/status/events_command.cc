#include "protocol/base/descriptor_io.h"
#include "protocol/base/json.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/cli/run/commands.h"

namespace omx {
namespace {

Json event_json(const MoveEvent& event) {
    bool is_loss = event.is_loss();
    auto to = event.to;
    if (event.is_recovery()) to = to == MoveEvent::kRecovered ? "home" : to.substr(to.find(' ') + 1);
    return Json::object({{"time_ms", event.unix_ms},
                         {"pid", event.pid},
                         {"uid", event.uid},
                         {"program", event.program},
                         {"from", event.from},
                         {"to", is_loss ? "" : to},
                         {"why", is_loss ? event.error : event.reason},
                         {"error", event.error},
                         {"lost", is_loss},
                         {"command", is_loss ? event.reason : ""},
                         {"recovered", event.is_recovery()}});
}

std::string text_line(const MoveEvent& event) {
    const auto time = as_local_time(static_cast<time_t>(event.unix_ms / 1000));
    if (event.is_loss())
        return fmt::format("{}  {} ({}) was lost on {}, and its output files may be incomplete: {}", time, event.pid,
                           event.reason, event.from, event.error);
    if (event.is_recovery())
        return fmt::format("{}  {} ({}) was recovered: {}", time, event.pid,
                           event.program.substr(event.program.rfind('/') + 1), event.reason);
    return fmt::format("{}  {} ({}) {} from {} to {}: {}", time, event.pid,
                       event.program.substr(event.program.rfind('/') + 1),
                       event.error.empty() ? "moved" : "could not move", event.from, event.to,
                       event.error.empty() ? event.reason : event.error);
}

Status print(const DaemonMessage& message, bool as_json) {
    std::string text;
    if (const auto* list = std::get_if<EventList>(&message.body))
        for (const auto& event : list->events)
            text.append(as_json ? event_json(event).line() : printable(text_line(event))).push_back('\n');
    return write_text(STDOUT_FILENO, text, "can't write to standard output");
}

Status show(bool as_json) {
    auto answer = ask_daemon({EventsQuery{}});
    return answer ? print(*answer, as_json) : std::unexpected(answer.error());
}

Status follow(bool as_json) {
    auto socket = OMX_VALUE(connect_to_daemon(daemon_socket_name()));
    auto loop = OMX_VALUE(Loop::make(LoopKind::epoll));
    Status state;
    DaemonChannel channel(
        std::move(socket), *loop, [&](const DaemonMessage& message) { state = print(message, as_json); },
        [&] { state = fail("this machine's daemon has ended"); });
    channel.send({EventsQuery{}});
    while (state) OMX_TRY(loop->run_once());
    return state;
}

}  // namespace

Status run_command(const EventsOptions& options) { return options.follow ? follow(options.json) : show(options.json); }

}  // namespace omx
