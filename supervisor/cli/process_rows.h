// The processes of all jobs that the caller may see, for `ps`, `top` and `ctl bring`.
#pragma once
#include <map>

#include "protocol/recovery/messages.h"
#include "protocol/transport/link.h"

namespace omx {

class Json;

constexpr std::string_view kRunning = "running", kStopped = "stopped", kNotAnswering = "not answering";

struct PsRow {
    PlacedFrame placed;
    std::string_view state = kRunning;
    uid_t uid = 0;
    std::string user;
    std::optional<checkpoint::ProtectionStatus> protection;
};
using PsRows = std::map<HomePid, PsRow>;

// A listing that is repeated saves a search of /proc, and may rarely lack a process that changes its supervisor.
enum class Listing : uint8_t { once, repeated };

PsRows collect_rows(Loop&, Listing = Listing::once);
// It takes 10 ms if one is stopped.
void mark_stopped(PsRows&);

Json json_of(const PsRows&);
std::string as_clock(uint64_t ms);

}  // namespace omx
