// Routes the messages of the job's other supervisors to the components.
#include <algorithm>

#include "supervisor/job/loop/job.h"

namespace omx {

// Returns false if the message is about something else, or has to wait.
bool Job::on_urgent_loss_message(const GroupMessage::Body& body) {
    if (const auto* order = std::get_if<ExitOrder>(&body))
        return order->kind == ExitOrder::Kind::force && termination_.force_exit(order->pid);
    if (const auto* process = std::get_if<LostProcess>(&body))
        report_.note_loss(*process);
    else if (const auto* request = std::get_if<CancelForLoss>(&body))
        losses_.cancel_for(request->lost);
    else if (const auto* news = std::get_if<ExitNews>(&body))
        losses_.on_news(*news);
    else
        return false;
    return true;
}

std::optional<bool> Job::on_urgent_message(const GroupMessage& message) {
    if (const auto* ended = std::get_if<TaskEnded>(&message.body)) return dispatcher_.on_task_ended(*ended), true;
    if (const auto* line = std::get_if<Line>(&message.body)) return escapes_.say(line->text), true;
    if (const auto* risk = std::get_if<ExposureWarning>(&message.body)) return exposures_.on_warning(*risk), true;
    if (const auto* note = std::get_if<WitnessedGuest>(&message.body))
        return deaths_.on_note(message.from, *note), true;
    if (on_urgent_loss_message(message.body)) return true;
    if (std::holds_alternative<KillJob>(message.body)) return losses_.on_kill_job(), true;
    if (const auto* event = std::get_if<JobEvent>(&message.body)) return report_.note(*event), true;
    if (const auto* stay = std::get_if<Stay>(&message.body)) return stays_.on_stay(*stay), true;
    if (const auto* done = std::get_if<HandoverDone>(&message.body)) return handovers_.on_done(*done), true;
    if (const auto* ended = std::get_if<ChildEnded>(&message.body))
        return usage_.on_child_ended(*ended) ? std::optional(true) : std::nullopt;
    const auto* notice = std::get_if<Notice>(&message.body);
    if (!notice || *notice == Notice::end) return std::nullopt;
    if (*notice == Notice::are_you_done)
        return std::ranges::all_of(table_.threads(), [](const auto& each) { return each.second->call.has_ended(); });
    if (*notice == Notice::flush_stays) return stays_.flush(), true;
    if (*notice == Notice::write_summary) return stays_.write(), true;
    if (*notice == Notice::write_has_failed) {
        failure_.on_notice();
        return true;
    }
    if (*notice != Notice::idle) report_.write_stats(*notice == Notice::write_stats);
    return true;
}

void Job::on_message(const GroupMessage& message) {
    if (const auto* handover = std::get_if<Handover>(&message.body))
        on_handover(*handover, message);
    else if (const auto* find = std::get_if<FindNode>(&message.body))
        supervisors_.on_find(message.from, *find);
    else if (const auto* found = std::get_if<NodeFound>(&message.body))
        orders_.on_found(*found), relay_.on_found(*found);
    else if (const auto* started = std::get_if<Started>(&message.body))
        supervisors_.on_started(message.from, *started), starts_.look_soon();
    else if (const auto* settled = std::get_if<MoveSettled>(&message.body))
        role_.end_return(settled->pid);
    else if (const auto* query = std::get_if<ProcQuery>(&message.body))
        proc_queries_.on_query(message.from, *query);
    else if (const auto* answer = std::get_if<ProcAnswer>(&message.body))
        proc_queries_.on_answer(*answer);
    else if (const auto* ended = std::get_if<ChildEnded>(&message.body))
        usage_.on_child_ended(*ended) || !group_.is_leader() ? void() : usage_.pass_on(*ended);
    else if (const auto* notice = std::get_if<SaveNotice>(&message.body))
        saves_.on_notice(*notice);
    else if (const auto* obstacle = std::get_if<SaveObstacle>(&message.body))
        saves_.on_obstacle(obstacle->reason);
    else if (const auto* order = std::get_if<ExitOrder>(&message.body))
        termination_.on_order(*order);
    else if (std::holds_alternative<Notice>(message.body))
        detacher_.on_asked_to_end();
}

void Job::on_supervisor_end(SupervisorId id) {
    if (id == kLeader) termination_.on_leader_end();
    deaths_.on_end(id);
}

void Job::on_handover(const Handover& handover, const GroupMessage& message) {
    bool is_misdirected = message.to != group_.id();
    auto kind = handover.purpose.kind;
    bool is_program = kind == Purpose::Kind::place_program || kind == Purpose::Kind::start_program;
    deputy_handovers_.tend();
    for (const auto& process : handover.processes) arrivals_.forget(process.pid);
    bool has_first = handovers_.take(handover, message.from);
    role_.note_use();
    driver_.run();
    if (has_first && is_program)
        placement_.begin_arrived(*table_.process(handover.processes.front().pid),
                                 is_misdirected ? Purpose::Kind::place_program : kind);
    if (!is_program) orders_.on_arrived(handover, message.from, is_misdirected);
    if (is_misdirected) return;
    // It counts as arriving until the load shows it.
    role_.publish();
    group_.rows()[group_.id()].arriving--;
}

}  // namespace omx
