#include "supervisor/cli/service/node_restart.h"

#include "protocol/base/text.h"
#include "supervisor/cli/service/node_drain.h"
#include "supervisor/cli/service/replaced_node.h"
#include "supervisor/cli/service/spawn.h"

namespace omx {
namespace {

// In another process, because a system service reads its settings under its own account.
Status check_new_node(ServiceKind kind, Words words) {
    constexpr std::string_view kMark = "omxsup: ";
    if (kind == ServiceKind::system) words.emplace_back("--system");
    words.insert(words.begin(), {"/proc/self/exe", std::string(kCheckNodeArgument)});
    auto [has_succeeded, output] = outcome_of(std::move(words));
    if (has_succeeded) return {};
    output.erase(0, output.starts_with(kMark) ? kMark.size() : 0);
    return fail("its node is left as it is, because a new one could not start: " +
                printable(output.substr(0, output.find('\n'))));
}

Result<std::string> replace_node(NodeDrain& drain, ServiceKind kind, const Words& options,
                                 const OnProgress& on_progress) {
    const ReplacedNode former(kind);
    OMX_TRY(drain.stop_node(StuckGuests::keep, on_progress, [] { return Status(); }));
    auto stopped = stop_node_service(kind);
    auto runs = stopped ? start_node_service(kind, options) : std::unexpected(stopped.error());
    if (runs) return runs;
    auto restored = former.restore();
    if (restored) return fail(runs.error().what + "; its former node is restored");
    return fail(
        fmt::format("{}; its former node can't be restored either: {}", runs.error().what, restored.error().what));
}

}  // namespace

Result<std::string> restart_node_service(ServiceKind kind, const OnProgress& on_progress) {
    auto options = present_node_options(kind);
    OMX_TRY(check_new_node(kind, options));
    return keeping_switches([&](NodeDrain& drain) { return replace_node(drain, kind, options, on_progress); });
}

}  // namespace omx
