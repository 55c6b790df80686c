#include "remote/daemon/cluster/client_rights.h"

#include <sys/stat.h>

namespace omx {

std::optional<uid_t> owner_of_process(int32_t pid) {
    struct stat about{};
    return stat(fmt::format("/proc/{}", pid).c_str(), &about) == 0 ? std::optional(about.st_uid) : std::nullopt;
}

void ClientRights::note_proposal(uid_t user, uint64_t move) {
    moves_[move] = user;
    if (moves_.size() > kMaxMoves) moves_.erase(moves_.begin());
}

DaemonMessage ClientRights::restricted(uid_t user, DaemonMessage message) const {
    if (user == daemon_ || user == 0) return message;
    auto is_foreign = [&](int32_t pid) { return owner_of_(pid).value_or(user) != user; };
    auto confine = [&](ProcessReport& process) {
        if (process.group != process.pid && is_foreign(process.group)) process.group = process.pid;
        for (auto& budget : process.rules.budgets) budget.id = budget.id << 32 | user;
    };
    auto confine_pipes = [user](StagePipes& pipes) {
        for (auto* pipe : {&pipes.input, &pipes.output}) *pipe = *pipe ? *pipe << 32 | user : 0;
    };
    if (auto* report = std::get_if<Report>(&message.body)) {
        std::erase_if(report->processes, [&](auto& process) { return is_foreign(process.pid); });
        std::ranges::for_each(report->processes, confine);
    } else if (auto* news = std::get_if<TaskNews>(&message.body)) {
        std::erase_if(news->requests, [&](auto& request) { return is_foreign(request.pid); });
        for (auto& request : news->requests) request.kind ^= user, confine_pipes(request.pipes);
    } else if (auto* details = std::get_if<ReportDetails>(&message.body)) {
        std::erase_if(details->processes, [&](auto& each) { return each.task != each.pid && is_foreign(each.task); });
        for (auto& process : details->processes) confine_pipes(process.pipes);
    } else if (auto* question = std::get_if<HomeReason>(&message.body)) {
        if (is_foreign(question->pid)) question->pid = 0;
    } else if (auto* traffic = std::get_if<DataTraffic>(&message.body)) {
        std::erase_if(traffic->flows, [&](auto& flow) { return is_foreign(flow.pid); });
    } else if (auto* asked = std::get_if<TrafficQuery>(&message.body)) {
        if (is_foreign(asked->pid)) asked->pid = 0;
    } else if (auto* query = std::get_if<WhyQuery>(&message.body)) {
        if (is_foreign(query->pid)) query->pid = 0;
    } else if (auto* note = std::get_if<GuestNote>(&message.body)) {
        if (owner_of_(note->pid) != user) note->node.clear();
    } else if (const auto* event = std::get_if<MoveEvent>(&message.body)) {
        // A lost process may have been reaped by now, and so may a recovered one.
        if (event->is_loss() || event->is_recovery() ? is_foreign(event->pid) : owner_of_(event->pid) != user)
            return {Proposal{}};
    } else if (const auto* outcome = std::get_if<MoveOutcome>(&message.body)) {
        if (auto move = moves_.find(outcome->move); move == moves_.end() || move->second != user) return {Proposal{}};
    }
    return message;
}

}  // namespace omx
