#include "protocol/base/json.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/links/control/asking.h"

namespace omx {

Status run_command(const CheckpointOptions& options) {
    const auto taken = OMX_VALUE(ask_to_move(HomePid(options.pid), Wish::steer, std::string(checkpoint::kOrder)));
    bool is_home = taken.text == "home";
    auto pause_ms = static_cast<double>(taken.still_us) / 1e3;
    auto json = Json::object(
        {{"pid", options.pid}, {"taken", !is_home}, {"pause_ms", Json::rounded(pause_ms, 1)}, {"bytes", taken.bytes}});
    if (options.json)
        fmt::print("{}\n", json.line());
    else if (is_home)
        fmt::print("{} is at home, where it needs no checkpoint\n", options.pid);
    else
        fmt::print("{} has a new checkpoint: it was paused for {:.1f} ms, and {:.1f} MiB had changed\n", options.pid,
                   pause_ms, static_cast<double>(taken.bytes) / (1 << 20));
    return {};
}

}  // namespace omx
