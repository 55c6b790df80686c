#include <fmt/ranges.h>

#include <set>

#include "protocol/base/words.h"
#include "supervisor/cli/jobs/running_jobs.h"
#include "supervisor/cli/run/commands.h"

namespace omx {
namespace {

// The supervisors decide at the same time, because each may first wait for its node.
std::map<pid_t, MovedFrame> ask_to_give_up(const std::vector<RunningJob>& jobs, const GiveUpOptions& options) {
    constexpr int kDecisionMs = 10'000;
    const auto request = options.is_forced ? JobRequest::give_up_by_force : JobRequest::give_up;
    std::map<pid_t, MovedFrame> answers;
    std::map<pid_t, SupervisorPeer> asked;
    auto add_silent = [&](pid_t supervisor) {
        answers[supervisor] = {.step = MovedFrame::Step::failed, .text = why_silent(supervisor)};
    };
    for (const auto& job : jobs) {
        for (const auto& each : job.supervisors) {
            if (each.silent) {
                add_silent(each.supervisor);
            } else if (auto peer = reach_supervisor(each.supervisor)) {
                const AskFrame ask{.pid = HomePid(std::to_underlying(request)), .place = options.node};
                peer->link->send(FrameType::ask, 0, ask);
                asked.emplace(each.supervisor, std::move(*peer));
            }
        }
    }
    for (auto& [supervisor, peer] : asked) {
        const auto frame = peer.link->receive_wait(kDecisionMs);
        if (!frame && frame.error().code == ETIMEDOUT) add_silent(supervisor);
        if (!frame || frame->type != FrameType::moved) continue;
        if (auto answer = decode<MovedFrame>(frame->body)) answers[supervisor] = std::move(*answer);
    }
    return answers;
}

void print_given_up(const RunningJob& job, const std::set<pid_t>& supervisors, const std::string& node) {
    using State = checkpoint::ProtectionStatus::State;
    size_t protected_count = 0, exposed_count = 0;
    for (const auto& [pid, row] : job.processes) {
        if (!supervisors.contains(row.supervisor) || !row.protection) continue;
        const auto state = row.protection->state;
        if (state == State::is_protected) protected_count++;
        if (state == State::exposed || state == State::off) exposed_count++;
    }
    const auto& identity = job.identity;
    fmt::print("job {}{} has given up node {}, where it had {} and {}\n", identity.id,
               identity.name.empty() ? "" : fmt::format(" ({})", identity.name), printable(node),
               counted(protected_count, "protected process", "es"), counted(exposed_count, "exposed one", "s"));
}

std::string no_such_node(const std::string& word, const std::set<std::string>& nodes) {
    const auto mistake = fmt::format("no job of yours on this machine uses a node '{}'", printable(word));
    const std::vector names(nodes.begin(), nodes.end());
    if (const auto meant = closest_word(word, names); !meant.empty() && meant != word)
        return fmt::format("{}; did you mean '{}'?", mistake, meant);
    if (nodes.empty()) return mistake + "; run this on the machine where the job began";
    return fmt::format("{}; they use {}", mistake, fmt::join(nodes, ", "));
}

}  // namespace

Status run_command(const GiveUpOptions& options) {
    if (options.node.empty() || options.node.size() > codec::kBoundOf<NameText>)
        return fail("that is no name of a node; `omxsup ps` shows the names under PLACE");
    const auto jobs = running_jobs(JobRequest::identify);
    const auto answers = ask_to_give_up(jobs, options);
    std::set<std::string> other_nodes;
    std::string failure;
    bool has_given_up = false;
    for (const auto& job : jobs) {
        std::set<pid_t> given_up;
        std::string node;
        for (const auto& each : job.supervisors) {
            const auto found = answers.find(each.supervisor);
            if (found == answers.end()) continue;
            const auto& answer = found->second;
            if (answer.step == MovedFrame::Step::done) {
                given_up.insert(each.supervisor);
                node = answer.text;
            } else if (answer.step == MovedFrame::Step::failed) {
                failure = fmt::format("job {} has not given up node {}: {}", job.identity.id, printable(options.node),
                                      printable(answer.text));
            } else if (!answer.text.empty()) {
                other_nodes.insert(printable(answer.text));
            }
        }
        if (given_up.empty()) continue;
        print_given_up(job, given_up, node);
        has_given_up = true;
    }
    if (!failure.empty()) return fail(failure);
    return has_given_up ? Status() : fail(no_such_node(options.node, other_nodes));
}

}  // namespace omx
