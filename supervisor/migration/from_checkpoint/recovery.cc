#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/base/os/home_clocks.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <ranges>

#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/base/masks.h"
#include "protocol/base/present.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/slow_io/parcel.h"
#include "supervisor/checkpoints/effects/progress_outputs.h"
#include "supervisor/checkpoints/families/inherited_pages.h"
#include "supervisor/files/delegation/late_writes.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/from_checkpoint/descriptor_rollback.h"
#include "supervisor/migration/to_checkpoint/first_checkpoints.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

namespace {

// A deputy that has no descriptor left gets anonymous memory in place of its private mappings of files.
Status copy_unmapped_files(Homecoming& homecoming, const Checkpoint& checkpoint) {
    Bytes piece(1 << 20);
    for (const auto& region : checkpoint.image.regions) {
        auto index = static_cast<uint32_t>(region.file);
        if (!std::ranges::count(homecoming.whole, index) || !checkpoint.files.at(index)) continue;
        MountView mounts(homecoming.lead);
        auto file =
            open_local_file(fmt::format("/proc/self/fd/{}", checkpoint.files.at(index)->get()), O_RDONLY, mounts);
        for (auto at = region.start; at < region.end; at += piece.size()) {
            auto bytes = pread(file.get(), piece.data(), std::min(piece.size(), region.end - at),
                               static_cast<off_t>(region.file_offset + (at - region.start)));
            if (bytes < 0 || !homecoming.fill(at, View(piece).first(static_cast<size_t>(bytes))))
                return fail("a file that it maps cannot be read any more");
        }
    }
    return {};
}

// A signal that waits behind the present masks would end or stop the process under the former ones.
bool has_signal_for_later_state(const DeputyProcess& p, const Checkpoint& checkpoint) {
    const auto& image = checkpoint.image;
    uint64_t waiting = 0, blocked_then = ~uint64_t{0};
    for (const auto& thread : image.threads) blocked_then &= thread.blocked;
    for (const auto& [tid, t] : p.threads) {
        const TaskStatus status(tid);
        waiting |= status.pending() & status.mask("SigBlk") & ~t->blocked_for_call & ~blocked_then;
    }
    return std::ranges::any_of(std::views::iota(1, 1 + static_cast<int>(image.actions.size())), [&](int signal) {
        const bool was_harmless =
            image.actions.at(static_cast<size_t>(signal - 1)).handler || ignored_by_default(signal);
        return (waiting & bit(signal)) && (!was_harmless || checkpoint.actions.contains(signal));
    });
}

// A transfer that is half done cannot be left, and the thread at the other end has died with the node. A rollback
// closes such a stream, so nobody sees its flags.
void unblock_own_streams(const DeputyProcess& p, const UndoLog& undo) {
    for (const auto& [tid, t] : p.threads) {
        if (!t->call.runs_guest_call()) continue;
        const auto number = static_cast<int>(t->call.active()->call.guest[0]);
        if (!undo.is_own_stream(number)) continue;
        if (const auto stream = get_descriptor(p.pidfd.get(), p.pid, number)) fcntl(stream.get(), F_SETFL, O_NONBLOCK);
    }
}

void plan_action_rollback(DeputyProcess& p, const ActionChanges& changes) {
    auto& homecoming = *p.homecoming;
    auto& image = present(homecoming.image);
    for (uint64_t signal = 1; signal <= image.actions.size(); signal++) {
        if (!changes.contains(static_cast<int>(signal))) continue;
        const auto& former = image.actions.at(signal - 1);
        if (signal == SIGTRAP) p.trap_action = former.handler ? std::optional(former) : std::nullopt;
        // Otherwise a present handler would count as used up, and be reset afterwards.
        image.handled |= bit(static_cast<int>(signal));
        homecoming.work.emplace_back([&p, signal, action = former] {
            auto address = own_data(*p.threads.at(p.homecoming->lead), &action, sizeof action);
            return std::vector{op(SYS_rt_sigaction, {signal, address, 0, sizeof action.mask})};
        });
    }
}

}  // namespace

bool Recovery::begin(Process& p, std::string what, std::string loss) {
    first_.finish(p);
    protections_.fall_back(p);
    auto* guest = protections_.find(p.pid);
    if (p.state.is_recovering()) return true;
    if (!guest || !guest->epoch || p.may_begin(Operation::recover) != Permission::yes) return false;
    p.state.begin_recovery();
    guest->deferred.clear();
    guest->epoch->output = {};
    p.signals_in_flight = {};
    if (p.homecoming) p.homecoming->all_here = false;  // It must not commit without what has just been dropped.
    for (auto& [tid, t] : p.threads) unpark(*t);
    rollbacks_[p.pid] = {.what = std::move(what), .loss = std::move(loss)};
    return true;
}

bool Recovery::intercepts(const Frame& frame) {
    if (frame.type != FrameType::gone && frame.type != FrameType::lost) return false;
    auto* p = table_.process(Reader(frame.body).get<HomePid>());
    if (!p || !p->state.is_remote() || !protections_.find(p->pid) || old_copies_.has_old_copy(p->pid)) return false;
    std::string what;
    if (auto lost = frame.type == FrameType::lost ? decode<LostFrame>(frame.body) : fail(""))
        what = fmt::format("node {} has ended a guest: {}", setup_.node_name, lost->reason);
    if (auto gone = frame.type == FrameType::gone ? decode<GoneFrame>(frame.body) : fail(""); gone && was_killed(*gone))
        what = fmt::format("a guest was killed on node {} (out of memory there?)", setup_.node_name);
    if (!what.empty() && begin(*p, what, what)) return true;
    protections_.on_guest_end(*p);
    return false;
}

bool Recovery::is_restoring() const {
    return std::ranges::any_of(rollbacks_, [this](const auto& each) {
        const auto* p = table_.process(each.first);
        const auto* homecoming = p ? p->homecoming.get() : nullptr;
        return homecoming && homecoming->is_recovery && homecoming->state.phase() > MigrationPhase::dumping;
    });
}

bool Recovery::waits_its_turn(HomePid pid) {
    if (table_.process(pid)->homecoming->goes_onward) return true;
    return rollbacks_.at(pid).waits_its_turn = is_restoring();
}

bool Recovery::tend() {
    bool has_more = false;
    std::vector<HomePid> pids;
    pids.reserve(rollbacks_.size());
    for (const auto& [pid, rollback] : rollbacks_) pids.push_back(pid);
    for (auto pid : pids)
        if (auto found = rollbacks_.find(pid); found != rollbacks_.end() && table_.process(pid))
            has_more |= step(*table_.process(pid), found->second);
    return has_more;
}

// True: there is more to do at once. Anything else that it waits for wakes the loop.
bool Recovery::step(Process& p, Rollback& rollback) {
    if (p.state.is_exiting()) return false;
    auto* homecoming = p.homecoming.get();
    if (homecoming && !homecoming->is_recovery) {
        if (homecoming->state.phase() == MigrationPhase::aborting) return false;
        incoming_.abort(p, "its node is gone");
        return true;
    }
    if (!homecoming) {
        auto* guest = protections_.find(p.pid);
        if (!guest->epoch) return on_failure(p, guest->exposed_by), false;
        bool holds_output = late_writes_.output().holds([&](auto author) { return author.pid == p.pid; });
        if (p.stopped || holds_output) return false;
        unblock_own_streams(p, guest->epoch->undo);
        if (auto calls = stop_calls(p, guest->epoch->checkpoint); calls != Calls::over) return calls == Calls::changed;
        auto inputs = guest->epoch->undo.inputs().check_for_rollback(p.pid);
        if (inputs && !*inputs) on_failure(p, inputs->error().what);
        if (!inputs || !*inputs) return false;
        if (!end_newer_threads(p, guest->epoch->checkpoint)) roll_back(p, rollback);
        return true;
    }
    if (homecoming->state.phase() == MigrationPhase::dumping) {
        if (!rollback.waits_its_turn || is_restoring()) return false;
        rollback.waits_its_turn = false;
        incoming_.make_room(p);
        return true;
    }
    if (homecoming->state.phase() != MigrationPhase::transferring || homecoming->all_here) return false;
    auto is_done = fill(p, rollback);
    if (!is_done) return on_failure(p, is_done.error().what), true;
    homecoming->all_here = *is_done;
    if (*is_done) incoming_.go_on_when_due(p);
    return true;
}

// A call that has ended tells what it has done. One that the checkpoint carries may go on if it cannot be interrupted.
Recovery::Calls Recovery::stop_calls(Process& p, const Checkpoint& checkpoint) {
    p.coming_ahead.reset();
    bool is_still = true;
    for (auto& [tid, t] : p.threads) {
        auto& call = t->call;
        if (call.has_ended()) {
            is_still &= tid.value == p.pid.value;
            continue;
        }
        if (t->exit_expected) return Calls::running;
        call.drop_queued();
        if (call.is_idle() && !call.has_guest_call() && !t->told.waiting.empty()) {
            syscalls_.run_waiting(*t);
            return Calls::changed;
        }
        if (call.runs_guest_call() && checkpoint.calls.is_running(tid) && !may_be_left(*t) && goes_on_alone(*t))
            continue;
        if (call.runs_guest_call() && !call.is_asked_to_leave() && !call.active()->restart &&
            may_block(call.active()->call.nr, call.active()->call.guest))
            call.ask_to_leave(), interrupt(*t);
        is_still &= call.is_idle() && !(call.has_guest_call() && call.active()->call.nr == SYS_clone);
    }
    return is_still ? Calls::over : Calls::running;
}

// False if there is none.
bool Recovery::end_newer_threads(Process& p, const Checkpoint& checkpoint) {
    for (auto& [tid, t] : p.threads) {
        if (t->call.has_ended() || std::ranges::count(checkpoint.image.threads, tid, &ThreadState::tid)) continue;
        t->call.roll_back(std::nullopt);
        t->interrupted = 0;
        syscalls_.end_thread(tid);
        return true;
    }
    return false;
}

void Recovery::roll_back(Process& p, Rollback& rollback) {
    auto& guest = *protections_.find(p.pid);
    auto& epoch = present(guest.epoch);
    if (has_signal_for_later_state(p, epoch.checkpoint))
        return on_failure(p, "it has got a signal that it has blocked since its checkpoint");
    auto restoration = epoch.undo.roll_back(protections_.context_of(p, guest));
    if (!restoration) return on_failure(p, restoration.error().what);
    rollback.repeats = std::move(epoch.undo.repeats());
    auto& checkpoint = rollback.checkpoint.emplace(std::move(epoch.checkpoint));
    auto& homecoming = p.begin_homecoming(MigrationKind::incoming);
    homecoming.is_recovery = true;
    homecoming.reason = rollback.what;
    homecoming.monotonic = checkpoint.monotonic;
    if (checkpoint.has_pages) {
        const auto& pages = present(guest.pages);
        homecoming.expected_bytes =
            pages.committed_bytes() - std::min(pages.shared_bytes(), inherited_.bytes_of(p.pid));
    }
    homecoming.signals = epoch.signals.all();
    auto& image = homecoming.image.emplace(checkpoint.image);
    guest.epoch.reset();
    p.remote_cpu = checkpoint.cpu_time;
    p.state.cancel_exec();
    for (auto& state : image.threads) {
        auto* t = table_.thread(state.tid);
        if (!t || t->process != &p || t->call.has_ended()) return on_failure(p, "one of its threads has ended");
        bool is_running = t->call.is_posted();
        auto reply = is_running ? std::nullopt : checkpoint.calls.reply_of(state.tid);
        state.call = is_running || reply ? 1 : 0;
        t->call.roll_back(std::move(reply));
        t->call.take_leave_request();
        t->interrupted = 0;
        // Time has gone on, as for a process that was stopped.
        t->interrupted_wait = checkpoint.waits[state.tid];
        t->sleeps_until.reset();
        if (state.sleep_ns)
            t->sleeps_until = when_job_reads(checkpoint.monotonic) + std::chrono::nanoseconds(state.sleep_ns);
        for (const auto& info : std::exchange(t->met_on_its_way, {})) homecoming.signals.push_back({state.tid, info});
    }
    for (auto& signal : homecoming.signals)
        if (!homecoming.state_of(signal.tid)) signal.tid = HomeTid();
    plan_action_rollback(p, checkpoint.actions);
    plan_descriptor_rollback(p, std::move(*restoration));
    incoming_.make_room(p);
}

const Checkpoint& Recovery::checkpoint_of(HomePid pid) const { return present(rollbacks_.at(pid).checkpoint); }

int Recovery::file_of(HomePid pid, size_t index) const {
    const auto& file = checkpoint_of(pid).files.at(index);
    return file ? file->get() : -1;
}

// True: that was all.
Result<bool> Recovery::fill(Process& p, Rollback& rollback) {
    constexpr uint64_t kBytesPerTurn = 8 << 20;
    auto& homecoming = *p.homecoming;
    const auto& checkpoint = present(rollback.checkpoint);
    auto write = [&](uint64_t address, View data) -> Status {
        if (!lies_in_memory(checkpoint.image.regions, address, address + data.size()) ||
            !inherited_.fill(p, address, data))
            return fail("its memory cannot be written");
        homecoming.bytes += data.size();
        return {};
    };
    if (!std::exchange(rollback.has_begun_to_fill, true)) OMX_TRY(copy_unmapped_files(homecoming, checkpoint));
    for (auto until = homecoming.bytes + kBytesPerTurn; checkpoint.has_pages;) {
        auto run = OMX_VALUE(present(protections_.find(p.pid)->pages).read(rollback.filled_to));
        if (!run) break;
        const auto& [address, bytes] = present(run);
        OMX_TRY(write(address, bytes));
        rollback.filled_to = address + bytes.size();
        if (homecoming.bytes >= until) return false;
    }
    for (const auto& content : checkpoint.image.contents) OMX_TRY(write(content.address, content.data));
    return true;
}

void Recovery::on_failure(Process& p, std::string_view why) {
    auto rollback = rollbacks_.extract(p.pid);
    auto& guest = *protections_.find(p.pid);
    guest.epoch.reset();
    guest.exposed_by = why;
    guest.obstacle.clear();
    p.end_homecoming();
    p.state.end_recovery();
    // Its threads end under the rollback if somebody kills it meanwhile, and then nothing has been lost.
    bool is_killed = TaskStatus(p.pid).pending() & bit(SIGKILL);
    termination_.end_with_line(p, is_killed ? "" : rollback.mapped().loss);
}

Recovery::Announcement Recovery::announcement_of(const Rollback& rollback) const {
    return {rollback.what, setup_.node_name, present(rollback.checkpoint).taken_at};
}

void Recovery::announce(Process& p, const Announcement& news, const Repeats& repeats) {
    std::string_view program(p.program);
    program.remove_prefix(program.rfind('/') + 1);
    double age = monotonic_seconds() - news.taken_at;
    auto from = fmt::format("its checkpoint of {:.{}f} s ago", age, age < 9.95 ? 1 : 0);
    p.steering.recoveries++;
    bool is_away = p.state.is_remote();
    auto place = is_away ? " on node " + setup_.node_name : "";
    p.why = fmt::format("{}; it was restored{} from {}", news.what, place, from);
    auto line = fmt::format("{}; {} ({}) continues{} from {}{}", news.what, program, p.pid.value,
                            is_away ? place : " at home", from, repeats.warning());
    say_(line);
    ProgressOutputs::repeat_line(repeats, line);
    MoveEvent event{.pid = p.pid.value,
                    .program = p.program,
                    .from = news.former_node,
                    .to = MoveEvent::kRecovered + (is_away ? " " + setup_.node_name : ""),
                    .reason = p.why.text};
    std::ignore = tell_daemon({event}, setup_.daemon.empty() ? daemon_socket_name() : setup_.daemon);
}

void Recovery::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        if (auto rollback =
                how == Resumption::came_home ? rollbacks_.extract(p.pid) : decltype(rollbacks_)::node_type()) {
            p.state.end_recovery();
            announce(p, announcement_of(rollback.mapped()), rollback.mapped().repeats);
        }
    };
    // An exec that was under way has succeeded, so nothing of the old program is needed.
    auto forget = [this](Process& p, ProgramEnd end) {
        auto rollback = rollbacks_.extract(p.pid);
        if (!rollback || end != ProgramEnd::exec) return;
        p.is_now(false, rollback.mapped().what);
        p.state.end_recovery();
    };
    auto save = [this](Process& p, Parcel& parcel) {
        parcel.put(rollbacks_.contains(p.pid));
        if (rollbacks_.contains(p.pid)) parcel.put(announcement_of(rollbacks_.at(p.pid)), rollbacks_.at(p.pid).repeats);
    };
    auto load = [this](Process& p, Parcel& parcel) {
        if (!parcel.take<bool>()) return;
        auto news = parcel.take<Announcement>();
        announce(p, news, parcel.take<Repeats>());
    };
    registry.add({.resume = resume, .save = save, .load = load, .forget = forget});
}

}  // namespace omx
