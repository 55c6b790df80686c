#include "supervisor/files/procfs/proc_queries.h"

#include "loader/os/process_locks.h"
#include "loader/os/task_stat.h"
#include "protocol/base/time_units.h"
#include "supervisor/files/procfs/home_procfs.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kQueryPatience{5};

}  // namespace

uint64_t ProcQueries::remember(const ProcPath& path, OnText on_text) {
    auto id = session_.new_query_id();
    queries_[id] = {path, std::move(on_text), monotonic_seconds() + static_cast<double>(kQueryPatience.count())};
    if (!next_look_.is_set()) next_look_.ring_in(kQueryPatience);
    return id;
}

bool ProcQueries::ask(const ProcPath& path, bool is_self, OnText on_text) {
    if (path.file != ProcFile::stat && path.file != ProcFile::statm && path.file != ProcFile::status) return false;
    const auto* t = table_.thread(path.task);
    if (!t) {
        auto supervisor = group_.supervisor_of(path.task);
        if (!supervisor || *supervisor == group_.id()) return false;
        group_.send(*supervisor, ProcQuery{remember(path, std::move(on_text)), path});
        return true;
    }
    const auto& p = *t->process;
    if (p.state.has_guest() && !p.state.has_outdated_guest() && session_.is_up() && !session_.is_broken()) {
        link_.send(FrameType::proc_ask, remember(path, std::move(on_text)),
                   ProcAsk{.pid = p.pid,
                           .task = path.task,
                           .file = std::to_underlying(path.file),
                           .of_thread = path.of_thread,
                           .data = {}});
        return true;
    }
    if (!p.state.is_remote() && !p.remote_cpu.total() && p.usage.is_empty()) return false;
    on_text(compose(path, std::nullopt, is_self));
    return true;
}

void ProcQueries::ask_cpu_time(HomePid pid, std::function<void(double)> on_answer) {
    auto on_text = [answer = std::move(on_answer)](std::optional<std::string> text) {
        if (!text) return;
        TaskStat stat(std::move(*text));
        answer(ticks_in_seconds(stat[TaskStat::user] + stat[TaskStat::system]));
    };
    ask({.task = HomeTid(pid.value), .file = ProcFile::stat}, false, std::move(on_text));
}

std::optional<std::string> ProcQueries::compose(const ProcPath& path, std::optional<std::string_view> node,
                                                bool is_self) {
    const auto* t = table_.thread(path.task);
    if (!t) return std::nullopt;
    auto thread = path.of_thread ? fmt::format("task/{}/", path.task.value) : "";
    auto home = read_unless_locked(path.task, thread.append(name(path.file)));
    if (home.empty()) return std::nullopt;
    return procfs_.proc_text(*t, path, home, node, is_self);
}

bool ProcQueries::on_told(uint64_t query, const ProcTold& told) {
    auto asked = queries_.extract(query);
    if (!asked) return false;
    std::string_view text(reinterpret_cast<const char*>(told.data.data()), told.data.size());
    asked.mapped().on_text(compose(asked.mapped().path, told.error ? std::nullopt : std::optional(text), false));
    return true;
}

void ProcQueries::on_query(SupervisorId from, const ProcQuery& query) {
    auto answer = [this, from, id = query.id](const std::optional<std::string>& text) {
        auto known = text.value_or("");
        group_.send(from, ProcAnswer{id, {known.begin(), known.end()}});
    };
    if (!ask(query.path, false, answer)) answer(std::nullopt);
}

void ProcQueries::on_answer(const ProcAnswer& answer) {
    std::string text(answer.text.begin(), answer.text.end());
    if (auto asked = queries_.extract(answer.id))
        asked.mapped().on_text(text.empty() ? std::nullopt : std::optional(text));
}

void ProcQueries::end_overdue() {
    while (!queries_.empty() && queries_.begin()->second.deadline <= monotonic_seconds())
        queries_.extract(queries_.begin()).mapped().on_text(std::nullopt);
    if (!queries_.empty()) next_look_.ring_in(std::chrono::seconds(1));
}

}  // namespace omx
