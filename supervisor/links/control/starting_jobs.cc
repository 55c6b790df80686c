#include "supervisor/links/control/starting_jobs.h"

#include "supervisor/links/control/control_socket.h"

namespace omx {
namespace {

constexpr std::string_view kStartingPrefix = "omxsup-starting/";

}  // namespace

UniqueFd announce_start(const JobIdentity& job) {
    auto sign = abstract_socket(fmt::format("{}{}/{}", kStartingPrefix, job.id, job.name), bind).value_or(UniqueFd());
    listen(sign.get(), SOMAXCONN);
    return sign;
}

std::vector<StartingJob> starting_jobs() {
    std::vector<StartingJob> all;
    for (const auto& name : abstract_names(kStartingPrefix)) {
        auto sign = abstract_socket(name, connect);
        ucred owner{};
        socklen_t size = sizeof owner;
        if (!sign || getsockopt(sign->get(), SOL_SOCKET, SO_PEERCRED, &owner, &size) < 0) continue;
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
