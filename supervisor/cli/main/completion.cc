#include <algorithm>
#include <set>

#include "loader/os/task_status.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/security/key_store.h"
#include "remote/daemon/cluster/client_rights.h"
#include "supervisor/cli/jobs/running_jobs.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/job/history/job_history.h"

namespace omx {
namespace {

std::set<std::string> words_for_jobs(bool with_ended) {
    constexpr size_t kLatestEnded = 20;
    std::set<std::string> words;
    for (const auto& job : running_jobs(JobRequest::identify))
        words.insert({job.identity.id, job.uid == geteuid() ? job.identity.label() : job.identity.id});
    auto history = JobHistory::of_user();
    auto ended = with_ended && history ? history->read().jobs : std::vector<JobRecord>();
    for (const auto& job : std::span(ended).last(std::min(ended.size(), kLatestEnded)))
        words.insert({job.identity.id, job.identity.label()});
    return words;
}

std::set<std::string> nodes_with_guests() {
    std::set<std::string> nodes;
    for (const auto& job : running_jobs(JobRequest::identify))
        for (const auto& [pid, row] : job.processes) nodes.insert(row.placed.place);
    nodes.erase("home");
    return nodes;
}

// Unlike the nodes that gossip tells of, they include those that are stopped.
std::set<std::string> names_of_members() {
    auto store = KeyStore::of_administrator();
    auto revocations = store.revocations().value_or(std::vector<Revocation>());
    std::set<std::string> names;
    for (const auto& member : store.members().value_or(std::vector<Admission>()))
        if (!is_revoked(revocations, member.member)) names.insert(as_member_name(member.name));
    return names;
}

}  // namespace

int complete_main(const std::vector<std::string>& words) {
    // A node chooses its name, which must not put syntax on a command line.
    auto is_harmless = [](unsigned char c) { return std::isalnum(c) || c == '-' || c == '_' || c == '.'; };
    for (const auto& word : words) {
        if (word == ":pid") {
            for (auto pid : all_processes())
                if (pid.value != getpid() && owner_of_process(pid.value) == geteuid()) fmt::print("{}\n", pid.value);
        } else if (word == ":place") {
            for (const auto& node : nodes_of_cluster().value_or(std::vector<NodeRow>()))
                if (!node.is_home && std::ranges::all_of(node.name, is_harmless)) fmt::print("{}\n", node.name);
        } else if (word == ":job" || word == ":running-job") {
            for (const auto& job : words_for_jobs(word == ":job"))
                if (std::ranges::all_of(job, is_harmless)) fmt::print("{}\n", job);
        } else if (word == ":used-node") {
            for (const auto& node : nodes_with_guests())
                if (std::ranges::all_of(node, is_harmless)) fmt::print("{}\n", node);
        } else if (word == ":member") {
            for (const auto& name : names_of_members()) fmt::print("{}\n", name);
        } else {
            fmt::print("{}\n", word);
        }
    }
    return 0;
}

}  // namespace omx
