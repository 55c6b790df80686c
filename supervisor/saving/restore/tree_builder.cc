#include "supervisor/saving/restore/tree_builder.h"

#include <sched.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <ranges>

#include "loader/image/vector_state.h"
#include "loader/os/cpu.h"
#include "protocol/base/pidfd.h"
#include "supervisor/saving/restore/memory_restore.h"

namespace omx {
namespace {

class TreeBuilder {
public:
    TreeBuilder(SaveReader& reader, TransferMeter& meter) : reader_(reader), meter_(meter), files_(reader, meter) {
        for (const auto& process : reader.job().processes) saved_[process.pid] = &process;
    }

    Result<ParkedJob> build(const TreePlan& plan, const CapabilitySets& capabilities) {
        auto seed = OMX_VALUE(BlankProcess::of_stub(HomePid(plan.seed)));
        made_.emplace(plan.seed, std::move(seed));
        to_end_.emplace_back(plan.seed, 0);
        meter_.begin("its memory is read", reader_.page_bytes());
        for (const auto& step : plan.steps) OMX_TRY(naming(step.id, take(step)));
        OMX_TRY(reader_.check_rest(meter_));
        OMX_TRY(for_each_living(restore_threads));
        // A pidfd may be open for a zombie, too.
        end_helpers_and_zombies();
        OMX_TRY(for_each_living([this](BlankProcess& process) { return restore_descriptors(process, files_); }));
        OMX_TRY(files_.seal());
        ParkedJob parked;
        OMX_TRY(for_each_living([&](BlankProcess& process) {
            return finish_process(process, reader_.job().machine, capabilities, parked);
        }));
        return parked;
    }

private:
    static Status naming(pid_t pid, const Status& done) {
        return done || done.error().what.starts_with("it is damaged")
                   ? done
                   : fail(fmt::format("process {}: {}", pid, done.error().what));
    }

    Status for_each_living(const std::function<Status(BlankProcess&)>& work) {
        for (const auto& process : reader_.job().processes)
            if (!process.is_zombie) OMX_TRY(naming(process.pid, work(made_.at(process.pid))));
        return {};
    }

    Status take(const TreeStep& step) {
        using enum TreeStep::Kind;
        if (!made_.contains(step.actor)) return fail("its place in the tree makes no sense");
        auto& actor = made_.at(step.actor);
        if (step.kind == new_session)
            return actor.calls.require("making its session", SYS_setsid), actor.calls.status();
        if (step.kind == join_group)
            return actor.calls.require("joining a process group", SYS_setpgid, 0, step.id), actor.calls.status();
        const auto* saved = saved_.contains(step.id) ? saved_[step.id] : nullptr;
        uint64_t exit_signal = saved ? static_cast<uint64_t>(saved->exit_signal) & CSIGNAL : 0;
        auto child = OMX_VALUE(actor.clone(step.id, step.kind == fork_sibling ? CLONE_PARENT : exit_signal));
        auto& process = made_.insert_or_assign(step.id, std::move(child)).first->second;
        if (!saved || saved->is_zombie)
            return to_end_.emplace_back(step.id, step.kind == fork ? step.actor : 0), Status();
        auto& image = images_[step.id] = Image::decode(saved->image).value_or(Image());
        XsaveLayout theirs(reader_.job().machine.cpu), ours(cpu_features());
        if (theirs != ours) OMX_TRY(convert_vector_states(image, theirs, ours, ours.components() & ~kPkruComponent));
        return restore_memory(process, *saved, image, files_, reader_, meter_);
    }

    // The youngest first, so that each parent is still there to wait for its child.
    void end_helpers_and_zombies() {
        for (auto [pid, parent] : std::views::reverse(to_end_)) {
            const auto* zombie = saved_.contains(pid) ? saved_[pid] : nullptr;
            const auto pidfd = open_pidfd(pid);
            made_.at(pid).end(zombie ? zombie->wait_status : 0);
            await_exit(pidfd.get());
            if (parent)
                made_.at(parent).calls.call(SYS_waitid, P_PID, pid, 0, WEXITED | __WALL | (zombie ? WNOWAIT : 0));
        }
    }

    SaveReader& reader_;
    TransferMeter& meter_;
    ReopenedFiles files_;
    std::map<pid_t, const SavedProcess*> saved_;
    std::map<pid_t, Image> images_;
    std::map<pid_t, BlankProcess> made_;
    std::vector<std::pair<pid_t, pid_t>> to_end_;  // With the parent, unless that is the stand-in.
};

}  // namespace

Result<ParkedJob> build_tree(const TreePlan& plan, SaveReader& reader, const CapabilitySets& capabilities,
                             TransferMeter& meter) {
    return TreeBuilder(reader, meter).build(plan, capabilities);
}

}  // namespace omx
