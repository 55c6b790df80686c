#include "supervisor/checkpoints/guard/protections.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <ranges>

#include "loader/os/local_files.h"
#include "loader/pages/family.h"
#include "protocol/base/clocks.h"
#include "protocol/base/present.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/checkpoints/families/family_stores.h"
#include "supervisor/files/delegation/late_writes.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {

bool Protection::defers_exit_of(HomeTid tid) const {
    return std::ranges::any_of(deferred, [&](const Bytes& body) {
        auto call = peek_call(body);
        return call && call->nr == SYS_exit && call->tid == tid;
    });
}

RecoverMode Protections::mode_of(Process& p) {
    auto mode = policy_.recover_mode_of(p);
    if (mode != RecoverMode::unset) return mode;
    return p.balanced || !setup_.daemon.empty() ? RecoverMode::automatic : RecoverMode::off;
}

Protection& Protections::begin_stay(Process& p, RecoverMode mode) {
    end_stay(p.pid);
    auto& guest = *(guests_[p.pid] = std::make_unique<Protection>(mode, monotonic_seconds()));
    guest.exposed_by = kNoCheckpointYet;
    hooks_.on_schedule_change();
    return guest;
}

void Protections::end_stay(HomePid pid) {
    auto node = guests_.extract(pid);
    if (!node || !node.mapped()->pages) return;
    node.mapped()->pages.reset();
    count_stored_bytes();
}

Protection* Protections::find(HomePid pid) {
    auto found = guests_.find(pid);
    return found == guests_.end() ? nullptr : found->second.get();
}

// A forecast can be wrong, and a crowded node stretches a task.
bool Protections::ends_soon(HomePid pid) const {
    constexpr double kLongestShortStayS = 4;
    const auto& guest = *guests_.at(pid);
    return guest.mode != RecoverMode::always && !guest.has_advance &&
           monotonic_seconds() - guest.schedule.since() < kLongestShortStayS && hooks_.is_short_task(pid);
}

void Protections::grant_advance(HomePid pid) {
    budgets_.grant_advance(pid);
    guests_.at(pid)->has_advance = true;
}

UndoLog::Context Protections::context_of(const Process& p, Protection& guest) {
    return {.pid = p.pid,
            .pidfd = p.pidfd.get(),
            .private_files = private_files_,
            .scan = scan_,
            .sharers = guest.sharers,
            .must_be_certain = guest.mode == RecoverMode::always,
            .repeats_files = guest.mode == RecoverMode::repeat,
            .has_own_root = p.identity_changed,
            .begins_again = guest.epoch && !guest.epoch->checkpoint.has_pages};
}

void Protections::expose(Process& p, const std::string& why, std::string_view call, bool is_by_files) {
    auto* guest = find(p.pid);
    if (!guest) return;
    guest->exposed_by = why;
    guest->exposing_call = call;
    guest->is_exposed_by_files = is_by_files;
    guest->schedule.on_exposed(monotonic_seconds());
    hooks_.on_schedule_change();
    end_epoch(p);
}

void Protections::fall_back(Process& p) {
    auto* guest = find(p.pid);
    if (!guest || !guest->epoch || !guest->epoch->awaits_pages()) return;
    present(guest->pages).abort();
    if (!guest->epoch->fall_back())
        expose(p, std::string(guest->exposed_by), std::string(guest->exposing_call), guest->is_exposed_by_files);
}

void Protections::discard(Process& p, const std::string& obstacle) {
    auto& guest = *find(p.pid);
    guest.obstacle = obstacle;
    guest.secrecy.reset();
    guest.pages.reset();
    guest.base = 0;
    count_stored_bytes();
    if (guest.epoch) expose(p, "its checkpoint has been deleted");
}

void Protections::expose_intruded() {
    std::vector<std::pair<HomePid, std::string>> intruded;
    for (const auto& [pid, guest] : guests_) {
        const auto* p = guest->epoch ? table_.process(pid) : nullptr;
        if (auto what = p ? present(guest->epoch).undo.find_intrusion(context_of(*p, *guest)) : ""; !what.empty())
            intruded.emplace_back(pid, what);
    }
    for (const auto& [pid, what] : intruded)
        if (auto* p = table_.process(pid)) expose(*p, what, {}, true);
}

void Protections::note_input(Process& p, int file) {
    auto* guest = find(p.pid);
    if (!guest || !guest->epoch) return;
    const bool is_recorded = guest->epoch->undo.inputs().add(
        p.pid, fmt::format("/proc/self/fd/{}", file), [file] { return UniqueFd(fcntl(file, F_DUPFD_CLOEXEC, 0)); });
    if (!is_recorded) expose(p, std::string(kTooManyInputs));
}

void Protections::note_listing(Process& p, int directory) {
    auto* guest = find(p.pid);
    if (!guest || !guest->epoch) return;
    if (!guest->epoch->undo.inputs().add_listing(p.pid, fmt::format("/proc/self/fd/{}", directory)))
        expose(p, std::string(kTooManyInputs));
}

void Protections::note_lookup(Process& p, const cache::NoteLookup& note) {
    auto* guest = find(p.pid);
    if (!guest || !guest->epoch) return;
    NameLookups::Lookup lookup{.name = {as_text(note.path), note.follows ? LastLink::follow : LastLink::keep},
                               .exists = !note.is_missing};
    if (!guest->epoch->undo.inputs().add_lookup(p.pid, p.identity_changed, std::move(lookup)))
        expose(p, std::string(kTooManyInputs));
}

// A guest that waits for a name will soon see the change itself, so it keeps its checkpoint until the next is taken.
void Protections::check_inputs_of(HomePid pid, size_t most) {
    auto* guest = find(pid);
    auto* p = table_.process(pid);
    if (!p || !guest || !guest->epoch) return;
    auto& undo = guest->epoch->undo;
    const bool was_current = undo.inputs().check_unseen_changes().has_value();
    if (const auto same = undo.check_some(context_of(*p, *guest), most); !same) {
        guest->schedule.on_changed_input(monotonic_seconds());
        return expose(*p, same.error().what);
    }
    const auto current = undo.inputs().check_unseen_changes();
    if (current) return;
    if (guest->mode == RecoverMode::always) return expose(*p, current.error().what);
    if (was_current) guest->schedule.on_exposed(monotonic_seconds());
    if (was_current) hooks_.on_schedule_change();
}

void Protections::check_inputs(size_t most) {
    for (const auto pid : guests_ | std::views::keys | std::ranges::to<std::vector>()) check_inputs_of(pid, most);
}

// A program that closes its output mostly exits at once, and is protected until then.
bool Protections::limit_delay_of_closes() {
    constexpr std::chrono::milliseconds kLongestDelay{200};
    return delayed_closes_.is_set() || delayed_closes_.ring_in(kLongestDelay);
}

void Protections::expose_delayed_closes() {
    for (const auto pid : guests_ | std::views::keys | std::ranges::to<std::vector>()) {
        const auto* guest = find(pid);
        auto* p = guest && guest->epoch && guest->epoch->undo.may_delay_close() ? table_.process(pid) : nullptr;
        // A rollback gives the descriptor back.
        const bool may_wait = p && (p->state.is_recovering() || !present(guest->epoch).undo.delays_close(pid));
        if (p && !(may_wait && limit_delay_of_closes()))
            expose(*p, "it has made close() since its checkpoint", "close");
    }
}

void Protections::end_epoch(Process& p) {
    auto* guest = find(p.pid);
    if (!guest || !guest->epoch) return;
    guest->epoch->output.release(p.pid, late_writes_.output(), [&](FileId id, int file, int error) {
        late_writes_.note_failure(p.pid, id, link_of_descriptor(file), error);
    });
    guest->epoch.reset();
    for (const auto& call : std::exchange(guest->deferred, {})) hooks_.run_one_way_call(call);
}

void Protections::on_guest_end(Process& p) {
    if (auto* guest = find(p.pid)) guest->deferred.clear();
    end_epoch(p);
}

void Protections::on_return(Process& p) {
    auto pid = p.pid;
    end_epoch(p);
    end_stay(pid);
}

void Protections::retain(Process& p, HomeTid tid, const siginfo_t& info) {
    auto* guest = find(p.pid);
    if (!guest || !guest->epoch) return;
    bool has_room = true, has_new_action = false;
    guest->epoch->for_each_point([&](RollbackPoint& point) {
        point.checkpoint.calls.on_signal();
        // ^C is meant to end a program, also one that begins again.
        const bool may_end_it = info.si_signo == SIGINT && !point.checkpoint.has_pages;
        has_new_action |= !may_end_it && point.checkpoint.actions.contains(info.si_signo);
        has_room &= point.signals.add({info.si_code == SI_TKILL ? tid : HomeTid(), info});
    });
    // A rollback would hand the signal to the former handler.
    if (has_new_action) return expose(p, "it has got a signal whose action it has changed since its checkpoint");
    if (!has_room) return expose(p, "it has got too many signals");
    if (info.si_code == SI_TIMER || info.si_code == SI_KERNEL) return;
    guest->schedule.on_signal(monotonic_seconds());
    hooks_.on_schedule_change();
}

bool Protections::covers_all() {
    bool has_any = false;
    for (const auto& [pid, p] : table_.processes()) {
        if (p->state.is_exiting() || p->state.is_guest_gone() || (!p->state.is_remote() && !p->departure)) continue;
        const auto* guest = find(pid);
        if (p->state.is_remote() && !p->state.is_held_at_exec() ? !guest || !guest->is_protected()
                                                                : mode_of(*p) == RecoverMode::off)
            return false;
        has_any = true;
    }
    return has_any;
}

checkpoint::ProtectionStatus Protections::status_of(Process& p) {
    using enum checkpoint::ProtectionStatus::State;
    const auto* guest = find(p.pid);
    checkpoint::ProtectionStatus status{.pid = p.pid,
                                        .mode = guest ? guest->mode : mode_of(p),
                                        .state = p.state.is_remote() && !p.state.is_held_at_exec() ? off : at_home,
                                        .recoveries = p.steering.recoveries};
    if (!guest || !p.state.is_remote()) return status;
    status.state = p.state.is_recovering() ? recovering : guest->is_protected() ? is_protected : exposed;
    status.stored_bytes = guest->pages ? guest->pages->file_bytes() + guest->pages->shared_bytes() : 0;
    if (const auto* from = guest->epoch ? guest->epoch->restorable() : nullptr) {
        status.has_checkpoint = true;
        status.age_ms = static_cast<uint64_t>((monotonic_seconds() - from->taken_at) * 1000);
        if (const auto same = present(guest->epoch).undo.inputs().check_unseen_changes(); !same)
            status.exposed_by = same.error().what;
    } else if (!p.state.is_recovering()) {
        status.exposed_by = guest->exposed_by;
        if (!guest->obstacle.empty() && guest->obstacle != guest->exposed_by)
            status.exposed_by += ", and " + guest->obstacle;
    }
    return status;
}

Result<UniqueFd> Protections::create_file() {
    std::vector<std::string> directories;
    for (const auto* layer : policy_.rules().policy.layers())
        if (auto words = layer->top.words("checkpoint-directory"); !words.empty()) directories = words;
    if (directories.empty() || !is_local_path("/" + directories.front())) directories = {"/var/tmp", "/tmp"};
    auto file = create_checkpoint_file(directories.front());
    return !file && directories.size() > 1 ? create_checkpoint_file(directories.back()) : std::move(file);
}

Result<PageStore*> Protections::store_of(Protection& guest) {
    if (guest.pages) return &*guest.pages;
    auto file = OMX_VALUE(create_file());
    return &guest.pages.emplace(std::move(file));
}

void Protections::share_pages(HomePid pid, PageStore& store, Ranges pages) {
    auto lineage = pages.empty() ? 0 : lineage_of(pid);
    if (!lineage) return;
    auto family = store.family() ? store.family() : families_.find(lineage, bytes_of(pages));
    if (auto file = family ? fail("") : create_file())
        if (auto made = FamilyStore::create(std::move(*file), lineage, bytes_of(pages)))
            families_.add(family = std::make_shared<FamilyStore>(std::move(*made)));
    store.share(std::move(family), std::move(pages));
}

void Protections::count_stored_bytes() {
    uint64_t bytes = families_.added_bytes();
    for (const auto& [pid, guest] : guests_) bytes += guest->pages ? present(guest->pages).file_bytes() : 0;
    ledger_.set_stored_bytes(bytes);
}

PageStore::MayGrow Protections::disk_budget_of(const Protection& guest) {
    return [this, keeps_to_share = guest.mode != RecoverMode::always](int file, uint64_t bytes) {
        count_stored_bytes();
        return ledger_.may_store(file, bytes, keeps_to_share);
    };
}

// A guest under "always" is never relayed, so nothing is held back.
void Protections::save(Process& p, Parcel& parcel) {
    const auto* guest = p.state.is_remote() ? find(p.pid) : nullptr;
    parcel.put(budgets_.balance(p.pid), guest ? guest->mode : RecoverMode::off);
    if (!guest) return;
    bool has_epoch = guest->epoch && !guest->epoch->awaits_pages() && guest->epoch->undo.can_be_saved();
    parcel.put(guest->exposed_by, guest->exposing_call, guest->obstacle, guest->pages, guest->schedule, guest->sharers,
               guest->secrecy, has_epoch);
    if (!has_epoch) return;
    const auto& epoch = present(guest->epoch);
    const auto& from = epoch.checkpoint;
    parcel.put(to_bytes(from.image), from.files, from.cpu_time, from.monotonic, from.taken_at, from.has_pages,
               from.calls, from.actions, from.waits, epoch.signals);
    epoch.undo.save(parcel);
}

void Protections::load(Process& p, Parcel& parcel) {
    budgets_.set_balance(p.pid, parcel.take<CheckpointBudgets::Balance>());
    auto mode = parcel.take<RecoverMode>();
    if (mode == RecoverMode::off) return;
    auto& guest = begin_stay(p, mode);
    parcel.get(guest.exposed_by, guest.exposing_call, guest.obstacle, guest.pages, guest.schedule, guest.sharers,
               guest.secrecy);
    if (auto family = guest.pages ? guest.pages->family() : nullptr; family && family->map_index())
        families_.add(family);
    if (parcel.take<bool>()) {
        auto& epoch = guest.epoch.emplace(Checkpoint());
        auto& from = epoch.checkpoint;
        parcel.get(from.body, from.files, from.cpu_time, from.monotonic, from.taken_at, from.has_pages, from.calls,
                   from.actions, from.waits, epoch.signals);
        epoch.undo.load(parcel);
        if (auto image = Image::decode(from.body))
            from.image = std::move(*image);
        else
            guest.epoch.reset();
    }
    if (auto locked = guest.pages ? guest.pages->lock_again() : Status(); !locked) discard(p, locked.error().what);
    if (!guest.epoch && guest.exposed_by.empty()) expose(p, "it has moved to another node");
    count_stored_bytes();
    hooks_.on_schedule_change();
}

void Protections::join(MigrationRegistry& registry) {
    auto quiesce = [this](Process& p, const MigrationState& state) {
        if (auto* guest = find(p.pid); guest && guest->epoch && state.kind() == MigrationKind::relay)
            guest->epoch->signals.expect_again(p.homecoming->image->pending);
        return Status();
    };
    auto resume = [this](Process& p, Resumption how) {
        auto* guest = find(p.pid);
        if (!guest) return;
        if (how == Resumption::stayed_on_node && guest->epoch) guest->epoch->signals.expect_again({});
        if (how == Resumption::stayed_home) end_stay(p.pid);
    };
    auto inherit = [this](Process& parent, Process& child) {
        auto* guest = find(parent.pid);
        if (!guest) return;
        guest->sharers.note_fork();
        budgets_.note_fork(parent.pid, child.pid);
        begin_stay(child, guest->mode).schedule.on_exposed(monotonic_seconds());
    };
    auto forget = [this](Process& p, ProgramEnd end) {
        end_stay(p.pid);
        if (end == ProgramEnd::exit) budgets_.forget(p.pid);
    };
    registry.add({.quiesce = quiesce,
                  .resume = resume,
                  .save = std::bind_front(&Protections::save, this),
                  .load = std::bind_front(&Protections::load, this),
                  .inherit = inherit,
                  .forget = forget});
}

}  // namespace omx
