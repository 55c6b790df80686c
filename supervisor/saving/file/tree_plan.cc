#include "supervisor/saving/file/tree_plan.h"

#include <algorithm>
#include <map>
#include <set>

namespace omx {
namespace {

// The stand-in cannot be born into another session than that of `omxsup restore`, and may have to lead a group.
pid_t outer_session_of(const SavedJob& job) {
    for (const auto& process : job.processes)
        if (job.root && !job.outer_session && process.group == job.processes.front().parent &&
            process.session != process.group)
            return process.session;
    return job.outer_session;
}

class TreePlanner {
public:
    explicit TreePlanner(const SavedJob& job) : job_(job), outer_session_(outer_session_of(job)) {
        for (const auto& process : job.processes) {
            if (processes_.contains(process.parent)) children_.emplace(process.parent, &process);
            processes_[process.pid] = &process;
            used_.insert({process.pid, process.parent, process.group, process.session});
            for (const auto& thread : Image::decode(process.image).value_or(Image()).threads)
                used_.insert(thread.tid.value);
        }
        // A leader was born into the session of those children that it had before its setsid.
        for (auto process = job.processes.rbegin(); process != job.processes.rend(); ++process) {
            if (!leads_session(*process)) born_in_[process->pid] = process->session;
            auto born = born_in_.find(process->pid);
            if (born != born_in_.end() && born->second != process->parent)
                born_in_.emplace(process->parent, born->second);
        }
    }

    Result<TreePlan> make() {
        pid_t parent = job_.root ? job_.processes.front().parent : 0;
        plan_.stand_in = parent > 1 && !processes_.contains(parent) ? parent : free_id();
        plan_.stand_in_leads_session = plan_.stand_in != outer_session_ &&
                                       std::ranges::count(job_.processes, plan_.stand_in, &SavedProcess::session);
        plan_.seed = free_id();
        session_of_[plan_.stand_in] = plan_.stand_in_leads_session ? plan_.stand_in : outer_session_;
        session_of_[plan_.seed] = session_of_[plan_.stand_in];
        makers_[session_of_[plan_.seed]] = plan_.seed;
        for (const auto& process : job_.processes)
            if (!session_of_.contains(process.pid)) OMX_TRY(add_family(process));
        add_groups();
        for (const auto& process : job_.processes)
            if (process.group && session_of_.at(process.group) != session_of_.at(process.pid))
                return fail(fmt::format("process {} cannot be put into its process group again", process.home_pid));
        plan_.highest_id = *used_.rbegin();
        return plan_;
    }

private:
    using enum TreeStep::Kind;

    [[nodiscard]] bool leads_session(const SavedProcess& process) const {
        return process.session == process.pid && process.session != outer_session_;
    }
    [[nodiscard]] bool may_fork(pid_t actor, const SavedProcess& child) const {
        return !born_in_.contains(child.pid) || born_in_.at(child.pid) == session_of_.at(actor);
    }
    pid_t free_id() {
        while (!used_.insert(next_free_).second) next_free_++;
        return next_free_;
    }
    pid_t add(TreeStep::Kind kind, pid_t actor, pid_t id) {
        plan_.steps.push_back({kind, actor, id});
        if (kind != join_group) session_of_[id] = kind == new_session ? id : session_of_.at(actor);
        return id;
    }

    // A helper in that session. 0 if there can be none.
    pid_t maker_for(pid_t session) {
        auto& maker = makers_[session];
        if (maker || !session) return maker;
        if (auto leader = session_of_.find(session); leader != session_of_.end())
            return maker = leader->second == session ? add(fork, session, free_id()) : 0;
        if (processes_.contains(session)) return 0;
        return maker = add(new_session, add(fork_sibling, plan_.seed, session), session);
    }

    Status add_family(const SavedProcess& top) {
        auto misplaced = [](const SavedProcess& process) {
            return fail(fmt::format("process {} cannot be put into its session again", process.home_pid));
        };
        pid_t maker = born_in_.contains(top.pid) ? maker_for(born_in_.at(top.pid)) : plan_.seed;
        if (!maker) return misplaced(top);
        add(top.pid == job_.root ? fork_sibling : fork, maker, top.pid);
        for (std::vector<const SavedProcess*> next{&top}; !next.empty();) {
            const auto& process = *next.back();
            next.pop_back();
            auto [first, end] = children_.equal_range(process.pid);
            auto fork_children = [&] {
                for (auto child = first; child != end; ++child)
                    if (!session_of_.contains(child->second->pid) && may_fork(process.pid, *child->second))
                        add(fork, process.pid, next.emplace_back(child->second)->pid);
            };
            fork_children();
            if (leads_session(process)) add(new_session, process.pid, process.pid), fork_children();
            for (auto child = first; child != end; ++child)
                if (!session_of_.contains(child->second->pid)) return misplaced(*child->second);
        }
        return {};
    }

    void add_groups() {
        std::set<pid_t> groups{0};
        for (const auto& process : job_.processes) {
            pid_t group = process.group;
            if (!groups.insert(group).second) continue;
            if (!session_of_.contains(group)) add(fork, process.pid, group);
            if (session_of_.at(group) == group && group != outer_session_) continue;
            group == plan_.stand_in ? void(plan_.stand_in_leads_group = true) : void(add(join_group, group, group));
        }
        // A process that has founded a group leaves it last.
        for (bool has_founded : {false, true})
            for (const auto& process : job_.processes)
                if (process.group && process.group != process.pid && groups.contains(process.pid) == has_founded)
                    add(join_group, process.pid, process.group);
    }

    const SavedJob& job_;
    pid_t outer_session_;
    TreePlan plan_;
    std::map<pid_t, const SavedProcess*> processes_;
    std::multimap<pid_t, const SavedProcess*> children_;
    std::map<pid_t, pid_t> born_in_, session_of_, makers_;
    std::set<pid_t> used_;
    pid_t next_free_ = 2;
};

}  // namespace

Result<TreePlan> plan_tree(const SavedJob& job) { return TreePlanner(job).make(); }

}  // namespace omx
