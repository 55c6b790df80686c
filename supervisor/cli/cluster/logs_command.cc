// `omxsup cluster logs`.
#include "protocol/base/descriptor_io.h"
#include "protocol/base/stderr.h"
#include "protocol/cluster/system_service.h"
#include "remote/daemon/admin/log_file.h"
#include "remote/daemon/admin/log_follower.h"
#include "supervisor/cli/cluster/member_commands.h"

namespace omx {
namespace {

constexpr std::string_view kLogUnwritten = "can't write to standard output";

Status show_own_log(const ClusterOptions& o) {
    auto path = node_log_path(o.system || is_system_service());
    LogFollower log(path);
    auto text = log.read();
    if (text.empty())
        return fail(fmt::format("there is no log in {}; a node that is started by hand writes one only with --log",
                                printable(path.native())));
    OMX_TRY(write_text(STDOUT_FILENO, text, kLogUnwritten));
    while (o.follow && log.await_more(STDOUT_FILENO)) OMX_TRY(write_text(STDOUT_FILENO, log.read(), kLogUnwritten));
    return {};
}

Status relay_log(const ClusterAdmin& admin, const Admission& member, std::string_view verb) {
    return admin.order(member, {std::string(verb)}, [&](char kind, std::string_view line) {
        if (kind == kAdminOutput) return say_now(std::string(line));
        print_to_stderr("omxsup: {}: {}\n", member.name, line);
    });
}

}  // namespace

Status show_log(const KeyStore& store, const ClusterOptions& o) {
    if (o.machines.empty()) return show_own_log(o);
    auto admin = OMX_VALUE(ClusterAdmin::open(store));
    auto member = OMX_VALUE(admin.find(o.machines.front()));
    if (admin.is_this_machine(member)) return show_own_log(o);
    auto shown = relay_log(admin, member, o.follow ? AdminOrder::kFollowLog : AdminOrder::kLogs);
    if (shown || shown.error().code != kOrderIsUnknown) return shown;
    OMX_TRY(relay_log(admin, member, AdminOrder::kLogs));
    return fail(
        fmt::format("{0} runs an omxsup that is too old for --follow; run `omxsup cluster upgrade {0}`", member.name));
}

}  // namespace omx
