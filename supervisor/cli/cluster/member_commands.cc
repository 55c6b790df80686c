#include "supervisor/cli/cluster/member_commands.h"

#include "protocol/base/stderr.h"
#include "supervisor/base/os/terminal.h"
#include "supervisor/cli/cluster/wait_notices.h"
#include "supervisor/cli/service/node_change.h"

namespace omx {

void for_each_member(const std::vector<Admission>& members, const std::function<void(size_t)>& work) {
    WaitNotices notices;
    for_each_at_once(members.size(), [&](size_t i) { notices.await(members[i].name, [&] { work(i); }); });
}

Status confirm_change(const ClusterOptions& o, const std::string& effect, const std::string& question,
                      const std::string& if_declined) {
    if (o.force) return {};
    if (!can_ask()) return fail(effect + "; there is no terminal to ask on, so add --force");
    return is_confirmed(fmt::format("{}. {}", effect, question)) ? Status() : fail(if_declined);
}

void say_now(const std::string& line) {
    fmt::print("{}\n", line);
    std::fflush(stdout);
}

OnProgress progress_of(const std::string& machine) {
    return [name = printable(machine), last = std::make_shared<std::string>()](const std::string& line) {
        if (line == kKeysAreDeleted) return;  // The outcome says so.
        if (std::exchange(*last, line) != line) print_to_stderr("omxsup: {}: {}\n", name, line);
    };
}

}  // namespace omx
