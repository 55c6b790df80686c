#include "supervisor/links/control/starting_jobs.h"

#include "supervisor/links/control/control_socket.h"

namespace omx {
namespace {

constexpr std::string_view kStartingPrefix = "omxsup-starting/";

}  // namespace

UniqueFd announce_start(const JobIdentity& job) {
    return abstract_listener(fmt::format("{}{}/{}", kStartingPrefix, job.id, job.name)).value_or(UniqueFd());
}

std::vector<StartingJob> starting_jobs() {
    std::vector<StartingJob> all;
    for (const auto& name : abstract_names(kStartingPrefix)) {
        auto sign = abstract_socket(name, connect);
        if (!sign) continue;
        const auto owner = peer_credentials(sign->get()).value_or(ucred{});
        auto process = KnownProcess::of(HomePid(owner.pid));
        auto slash = name.find('/', kStartingPrefix.size());
        if (!process || slash == std::string::npos || !may_speak_for(owner.uid, process->pid)) continue;
        auto job = JobIdentity::around(*process);
        job.id = printable(name.substr(kStartingPrefix.size(), slash - kStartingPrefix.size()));
        job.name = printable(name.substr(slash + 1));
        all.push_back({std::move(job), owner.uid});
    }
    return all;
}

}  // namespace omx
