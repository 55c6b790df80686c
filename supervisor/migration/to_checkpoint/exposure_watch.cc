#include "supervisor/migration/to_checkpoint/exposure_watch.h"

#include "protocol/base/clocks.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/checkpoints/guard/protections.h"
#include "supervisor/files/procfs/proc_queries.h"
#include "supervisor/links/node/guest_activity.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

std::string_view remedy_for(const Protection& guest) {
    if (guest.would_repeat_help()) return "; --recover=repeat protects it, if it may write its files again";
    return guest.mode == RecoverMode::always ? "" : "; --recover=always protects it, or keeps it at home";
}

}  // namespace

void ExposureWatch::wake() {
    // A whole second would always meet the same phase of a program that acts once a second.
    constexpr std::chrono::milliseconds kPause{887};
    if (!timer_.is_set()) timer_.ring_in(kPause);
}

void ExposureWatch::sample() {
    if (!protections_.all().empty()) wake();
    double now = monotonic_seconds();
    for (const auto& [pid, guest] : protections_.all()) {
        const auto* p = table_.process(pid);
        if (!p || !p->state.is_remote() || p->state.is_recovering() || p->state.is_exiting()) continue;
        bool is_exposed = !guest->is_protected();
        auto& history = histories_.try_emplace(pid, thresholds_).first->second;
        history.sample(is_exposed, now);
        if (is_exposed && activity_.has_run_since(pid, history.asked_at()) && history.take_turn_to_ask(now))
            queries_.ask_cpu_time(pid, std::bind_front(&ExposureWatch::on_cpu_time, this, pid));
    }
}

void ExposureWatch::on_cpu_time(HomePid pid, double seconds) {
    auto* p = table_.process(pid);
    const auto* guest = protections_.find(pid);
    auto history = histories_.find(pid);
    if (!p || !guest || history == histories_.end()) return;
    auto cause = protections_.status_of(*p).exposed_by;
    if (cause.empty() || !history->second.take_warning(seconds)) return;
    ExposureWarning warning{fmt::format("{} ({}) and its {:.0f} min of work would be lost with node {}, because {}{}",
                                        p->program.substr(p->program.rfind('/') + 1), pid.value, seconds / 60,
                                        setup_.node_name, cause, remedy_for(*guest))};
    group_.send(group_.leader() ? kLeader : group_.id(), std::move(warning));
}

void ExposureWatch::on_warning(const ExposureWarning& warning) {
    if (auto line = limit_.filter(warning.text, monotonic_seconds()); !line.empty()) report_.say(line);
}

bool ExposureWatch::was_mostly_exposed(HomePid pid) const {
    auto history = histories_.find(pid);
    return history != histories_.end() && history->second.was_mostly_exposed();
}

void ExposureWatch::join(MigrationRegistry& registry) {
    auto resume = [this](DeputyProcess& p, Resumption how) {
        if (how == Resumption::came_home && histories_.contains(p.pid)) histories_.at(p.pid).on_return();
    };
    auto save = [this](DeputyProcess& p, Parcel& parcel) {
        parcel.put(histories_.contains(p.pid));
        if (histories_.contains(p.pid)) parcel.put(histories_.at(p.pid));
    };
    auto load = [this](DeputyProcess& p, Parcel& parcel) {
        if (parcel.take<bool>()) parcel.get(histories_[p.pid]);
    };
    auto forget = [this](DeputyProcess& p, ProgramEnd end) {
        if (end == ProgramEnd::exit)
            histories_.erase(p.pid);
        else if (histories_.contains(p.pid))
            histories_.at(p.pid).on_exec();
    };
    registry.add({.resume = resume, .save = save, .load = load, .forget = forget});
}

}  // namespace omx
