// A job as its supervisor runs it: one thread and one event loop over the link and the ptrace stops. It owns the
// components (docs/internals/architecture.md) and routes the link's frames to them.
#pragma once
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/job/placement/dispatcher.h"
#include "supervisor/job/balancing/evictions.h"
#include "supervisor/job/balancing/group_role.h"
#include "supervisor/job/balancing/job_balancing.h"
#include "supervisor/job/balancing/move_orders.h"
#include "supervisor/job/balancing/node_supervisors.h"
#include "supervisor/job/balancing/return_trips.h"
#include "supervisor/job/placement/tasks.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/files/delegation/delegation_server.h"
#include "supervisor/files/delegation/late_writes.h"
#include "supervisor/job/loop/process_driver.h"
#include "supervisor/checkpoints/families/family_stores.h"
#include "supervisor/checkpoints/families/inherited_pages.h"
#include "supervisor/saving/freeze/automatic_saves.h"
#include "supervisor/saving/freeze/job_freezer.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/files/procfs/home_procfs.h"
#include "supervisor/files/procfs/proc_queries.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/lifecycle/tasks/deferred_stops.h"
#include "supervisor/lifecycle/detach/handovers.h"
#include "supervisor/lifecycle/exec/program_start.h"
#include "supervisor/lifecycle/tasks/usage_watch.h"
#include "supervisor/programs/mpi/mpi_programs.h"
#include "supervisor/files/pieces/piece_sender.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/files/cache/metadata_server.h"
#include "supervisor/lifecycle/tasks/deputy_stops.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/exec/exec_placement.h"
#include "supervisor/lifecycle/exec/libuv_rings.h"
#include "supervisor/lifecycle/tasks/job_failure.h"
#include "supervisor/lifecycle/tasks/lifecycle.h"
#include "supervisor/lifecycle/tasks/losses.h"
#include "supervisor/lifecycle/tasks/supervisor_deaths.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/migration/to_node/deferred_work.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/migration/to_home/thread_restorer.h"
#include "supervisor/files/mappings/copy_guard.h"
#include "supervisor/files/mappings/deputy_mappings.h"
#include "supervisor/files/mappings/file_recalls.h"
#include "supervisor/files/mappings/large_mappings.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/checkpoints/guard/call_guard.h"
#include "supervisor/migration/to_checkpoint/checkpoint_planner.h"
#include "supervisor/migration/to_checkpoint/checkpointer.h"
#include "supervisor/migration/to_checkpoint/exposure_watch.h"
#include "supervisor/migration/to_checkpoint/first_checkpoints.h"
#include "supervisor/migration/to_checkpoint/protection_reporter.h"
#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/migration/between_nodes/deputy_handovers.h"
#include "supervisor/migration/between_nodes/relay_source.h"
#include "supervisor/migration/between_nodes/relay_target.h"
#include "supervisor/job/loop/control_server.h"
#include "supervisor/programs/policy/job_policy.h"
#include "supervisor/links/node/guest_activity.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/links/node/scheduling_sync.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/job/history/job_account.h"
#include "supervisor/job/history/stay_log.h"
#include "supervisor/forwarding/syscalls/one_way_failures.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/programs/wide/escape_notices.h"
#include "supervisor/programs/wide/wide_programs.h"

namespace omx {

class Job {
public:
    // The link of a job that has no node has no descriptor.
    Job(JobSetup, GroupSetup, Loop&, Link&);
    ~Job();
    // Until the last process of the job has ended.
    Status run();

private:
    using Process = DeputyProcess;

    bool hear_link();
    void on_frame(const Frame&);
    void route(const Frame&);
    void check_limits(const Link&);
    void on_own_signals();
    void end_supervisors();
    // True: the next turn of the loop must not wait.
    bool tend_journeys();
    bool on_urgent_loss_message(const GroupMessage::Body&);
    std::optional<bool> on_urgent_message(const GroupMessage&);
    void on_message(const GroupMessage&);
    void on_supervisor_end(SupervisorId);
    void on_handover(const Handover&, const GroupMessage&);
    void on_image_done(const ImageDone&);
    void on_clock_ask(const ClockAsk&);
    bool on_fork_at_home(HomePid parent, Process& child);
    void on_exec(Process&, const std::string& program);
    void on_program_at_home(Process&);
    void on_thread_ending(DeputyThread&);
    void close_link();
    void route_proc_told(uint64_t id, const ProcTold&);
    void dispatch(const Frame&, auto& component, auto handler);
    template <class Body>
    void ignore(const Body&) {}
    void on_used(const UsedFrame&);

    JobSetup setup_;
    Loop& loop_;
    Link& link_;
    Control control_;
    SupervisorGroup group_;
    Tasks tasks_;
    JobStats stats_;
    SharedFiles shared_{[this](HomePid pid) {
        auto p = table_.process(pid);
        return p && p->state.is_remote() && !p->is_leaving_its_node() && !p->state.is_held_at_exec();
    }};
    KeptFiles kept_{[this](HomePid pid) {
        auto p = table_.process(pid);
        return p ? p->calls : 0;
    }};
    UniqueFd own_signals_;                                      // signalfd of SIGCHLD and of what asks to end

    MigrationRegistry registry_;

    // Components refer to later ones, so no constructor may call another component.
    ProcessTable table_{};
    DeputyInjector injector_{table_, {std::bind_front(&ProcessDriver::on_status, &driver_)}};
    JobReport report_{{setup_, link_, stats_, group_, table_}};
    JobPolicy policy_{{setup_, loop_, table_, injector_, report_}};
    NodeSession session_{{setup_, loop_, link_, table_, report_},
        {.hear_link = std::bind_front(&Job::hear_link, this),
         .on_silence = [this] {
             outgoing_.on_silence();
             termination_.on_silence();
         },
         .can_recover = std::bind_front(&Protections::covers_all, &protections_)}};
    GuestActivity activity_{link_, table_};
    OldCopies old_copies_{link_, session_};
    SchedulingSync scheduling_{{loop_, link_, kept_, table_, session_, old_copies_},
        {.ask_what_is_mapped = std::bind_front(&FileServer::ask_what_is_mapped, &file_server_)}};
    MigrationRequests requests_{};
    FileServer file_server_{{link_, stats_, kept_, table_, session_}, setup_.limits.files};
    MetadataServer metadata_{{setup_, loop_, link_, stats_, kept_, table_, session_, file_server_},
        {.on_cached_open = std::bind_front(&Protections::note_input, &protections_),
         .on_cached_listing = std::bind_front(&Protections::note_listing, &protections_),
         .on_cached_lookup = std::bind_front(&Protections::note_lookup, &protections_),
         .is_private_file = std::bind_front(&Protections::is_private_file, &protections_)}};
    HomeProcfs procfs_{{setup_, link_, stats_, kept_, table_, session_, file_server_},
        {.reply = std::bind_front(&SyscallServer::reply, &syscalls_),
         .ask_elsewhere = [this](const ProcPath& path, auto on_text) { return proc_queries_.ask(path, false, std::move(on_text)); },
         .is_elsewhere = [this](HomeTid tid) { return group_.supervisor_of(tid).has_value(); }}};
    ProcQueries proc_queries_{{loop_, link_, group_, table_, session_, procfs_}};
    LibuvUsers libuv_users_;
    UsageWatch usage_{{loop_, link_, group_, table_, injector_, session_, procfs_, proc_queries_}};
    JobFailure failure_{setup_, table_};
    LateWrites late_writes_{loop_, table_, report_,
        {.on_frame = std::bind_front(&Job::on_frame, this),
         .on_failure = [this](HomePid writer) {
             failure_.on_failed_write(writer);
             group_.ask_all(Notice::write_has_failed);
         }}};
    DelegationServer delegations_{{setup_, loop_, link_, stats_, shared_, kept_, late_writes_.output(), table_, session_,
        late_writes_},
        {.finish_one_way_calls = [this] { syscalls_.see_to_told(); },
         .around_call = std::bind_front(&CallGuard::around_delegated, &guard_),
         .allows_writes = std::bind_front(&CallGuard::allows_delegated_writes, &guard_),
         .has_deferred_calls = std::bind_front(&CallGuard::has_deferred_calls, &guard_),
         .is_in_job = [this](HomePid pid) { return group_.supervisor_of(HomeTid(pid.value)).has_value(); }}};
    LargeMappings large_mappings_{link_, shared_};
    CopyGuard copy_guard_{{setup_, loop_, link_, kept_, table_}};
    FileRecalls recalls_{loop_, link_, shared_};
    DeputyMappings mappings_{{setup_, loop_, link_, shared_, kept_, table_, injector_, session_, file_server_},
        {.answer_without_deputy = std::bind_front(&SyscallServer::answer_without_deputy, &syscalls_),
         .collect = std::bind_front(&SyscallServer::collect, &syscalls_),
         .reply = std::bind_front(&SyscallServer::reply, &syscalls_)}};
    WidePrograms wide_{setup_, group_, injector_, policy_};
    EscapeNotices escapes_{setup_, report_};
    InheritedPages inherited_{loop_, table_};
    FamilyStores family_stores_{group_};
    MpiPrograms mpi_{wide_, report_};
    Protections protections_{{setup_, loop_, table_, family_stores_, policy_, late_writes_},
        {.on_schedule_change = [this] { planner_.on_schedule_change(), reporter_.wake(), exposures_.wake(); },
         .run_one_way_call = [this](View call) { syscalls_.on_call({}, call); },
         .is_short_task = [this](HomePid pid) { return tasks_.is_short(pid); }}};
    CallGuard guard_{setup_, table_, protections_,
        {.checkpoint_first = std::bind_front(&CheckpointPlanner::checkpoint_first, &planner_),
         .on_schedule_change = std::bind_front(&CheckpointPlanner::on_schedule_change, &planner_),
         .borrow_for_late_writes = std::bind_front(&DelegationServer::borrow_for_late_writes, &delegations_)}};
    PieceSender pieces_{{link_, stats_, session_, file_server_, delegations_}};
    OneWayFailures one_way_failures_{report_};
    SyscallServer syscalls_{{setup_, link_, stats_, table_, injector_, report_, session_,
        scheduling_, metadata_, procfs_, mappings_, signals_, delegations_, late_writes_, guard_, one_way_failures_},
        {.hear_group = [this] { group_.hear(); },
         .keeps_pages_under_limit = std::bind_front(&InheritedPages::are_under_limit, &inherited_),
         .before_address_limit = [this](DeputyProcess& p) { return first_checkpoints_.finish(p), inherited_.give_up(p); }}};
    SignalRouter signals_{{loop_, link_, table_, injector_, session_, old_copies_, mappings_, protections_,
        syscalls_}};
    Lifecycle lifecycle_{{setup_, link_, table_, registry_, injector_, report_, old_copies_, syscalls_, signals_,
        termination_, detacher_, outgoing_, restorer_},
        std::bind_front(&Job::on_fork_at_home, this)};
    ProgramStart programs_{{setup_, link_, stats_, table_, registry_, policy_, injector_, session_, old_copies_,
        file_server_, metadata_, syscalls_, lifecycle_, termination_, detacher_, placement_, wide_, escapes_,
        first_checkpoints_, mpi_}, std::bind_front(&Job::on_exec, this)};
    Losses losses_{{setup_, loop_, group_, table_, report_, policy_}};
    SupervisorDeaths deaths_{{setup_, loop_, group_, table_, report_, losses_}};
    Termination termination_{{setup_, link_, control_, stats_, shared_, table_, registry_, injector_,
        report_, session_, old_copies_, requests_, protections_, signals_, detacher_, outgoing_, restorer_, recovery_,
        losses_, file_server_},
        {.revoke_delegations = std::bind_front(&DelegationServer::revoke, &delegations_),
         .on_guest_ended = std::bind_front(&UsageWatch::on_exit, &usage_)}};
    DeferredStops deferred_stops_{{table_, kept_, file_server_.lookups(), policy_, mpi_},
        std::bind_front(&ProcessDriver::on_status, &driver_)};
    DeputyStops stops_{{link_, table_, injector_, report_, session_, old_copies_, syscalls_,
        signals_, lifecycle_, programs_, detacher_, handovers_, usage_, deferred_, outgoing_, incoming_, termination_,
        losses_},
        {.on_thread_ending = std::bind_front(&Job::on_thread_ending, this),
         .freezes = [this](DeputyThread& t, int status) { return dispatcher_.holds_again(*t.process) || freezer_.on_event_stop(t, status); },
         .holds_back = std::bind_front(&AutomaticSaves::holds_back, &saves_)}};
    Detacher detacher_{{setup_, loop_, stats_, table_, injector_, report_, session_, old_copies_, requests_,
        procfs_, termination_, outgoing_},
        {.on_program_at_home = std::bind_front(&Job::on_program_at_home, this),
         .hold_for_shared_files = std::bind_front(&FileRecalls::hold, &recalls_)}};
    Handovers handovers_{{loop_, group_, table_, registry_, injector_, report_, termination_, usage_}};
    ExecPlacement placement_{{setup_, loop_, link_, group_, table_, session_, programs_, handovers_, detacher_, outgoing_},
        {.keeps_guest = std::bind_front(&Dispatcher::keeps_guest, &dispatcher_),
         .choose = std::bind_front(&Dispatcher::choose, &dispatcher_)}};
    DeferredWork deferred_{{loop_, table_, injector_, session_, syscalls_, signals_, incoming_}};
    OutgoingMigration outgoing_{{setup_, link_, stats_, kept_, table_, inherited_, registry_, policy_, injector_, session_,
        old_copies_, requests_, file_server_, mappings_, syscalls_, signals_, detacher_,
        restorer_, first_checkpoints_}};
    IncomingMigration incoming_{{setup_, loop_, link_, stats_, shared_, kept_, table_, inherited_, registry_, injector_,
        report_, session_, old_copies_, file_server_, protections_, syscalls_, signals_,
        restorer_, recovery_}};
    ThreadRestorer restorer_{{recalls_, late_writes_.output(), table_, registry_, injector_, requests_, syscalls_,
        detacher_, incoming_}};
    DeputyHandovers deputy_handovers_{{loop_, group_, table_, registry_, injector_, report_, session_, termination_},
        {.on_frame = std::bind_front(&Job::on_frame, this)}};
    RelaySource relay_{{setup_, loop_, link_, group_, stats_, shared_, kept_, table_, policy_, injector_, session_,
        requests_, file_server_, protections_, detacher_, incoming_, recovery_, deputy_handovers_}};
    RelayTarget arrivals_{{setup_, loop_, link_, kept_, table_, registry_, session_, old_copies_, file_server_,
        syscalls_, signals_, termination_, deputy_handovers_},
        {.takes_guests = std::bind_front(&GroupRole::is_open, &role_)}};
    ProcessDriver driver_{{link_, table_, session_, old_copies_, delegations_, syscalls_, signals_, lifecycle_, termination_, deferred_stops_,
        stops_, detacher_, placement_, deferred_, outgoing_, incoming_, restorer_, checkpointer_,
        relay_}};
    FirstCheckpoints first_checkpoints_{{setup_, link_, kept_, shared_, table_, protections_}};
    Checkpointer checkpointer_{{link_, control_, kept_, shared_, table_, session_, protections_, syscalls_, incoming_}};
    CheckpointPlanner planner_{{setup_, loop_, link_, table_, report_, session_, activity_, proc_queries_, protections_,
        first_checkpoints_, checkpointer_}};
    Recovery recovery_{{setup_, table_, inherited_, old_copies_, late_writes_, protections_, first_checkpoints_, syscalls_,
        termination_, incoming_},
        [this](const std::string& line) { report_.say_for_job(line), report_.note({JobEvent::Kind::recovered}); }};
    ProtectionReporter reporter_{setup_, loop_, protections_};
    ExposureWatch exposures_{{setup_, loop_, group_, table_, report_, activity_, proc_queries_, protections_},
        exposure_thresholds()};
    ControlServer control_server_{{setup_, loop_, link_, control_, group_, table_, policy_, session_, requests_,
        procfs_, protections_, detacher_, outgoing_, incoming_, relay_, planner_, balancing_, orders_}};
    Evictions evictions_{loop_, table_, report_};
    NodeSupervisors supervisors_{setup_, group_, policy_};
    GroupRole role_{{setup_, loop_, link_, group_, tasks_, table_, session_, detacher_},
        {.is_link_busy = [this] { return relay_.is_busy() || arrivals_.is_busy() || old_copies_.has_old_copies() ||
                                         !requests_.requests().empty() || table_.keeps_all_at_home(); },
         .close_link = std::bind_front(&Job::close_link, this)}};
    MoveOrders orders_{{setup_, loop_, control_, group_, table_, session_, requests_, handovers_, detacher_, outgoing_,
        incoming_, role_},
        {.ask = std::bind_front(&ControlServer::on_ask, &control_server_),
         .tell_balancer = std::bind_front(&JobBalancing::tell_balancer, &balancing_)}};
    ReturnTrips return_trips_{{setup_, loop_, link_, stats_, table_, proc_queries_, outgoing_, role_, orders_}};
    StayLog stays_{{setup_, loop_, group_, table_, report_, policy_, activity_, proc_queries_}};
    JobAccount account_{{setup_, control_, table_, report_, policy_, stays_},
        std::bind_front(&Dispatcher::holds, &dispatcher_)};
    TaskStarts starts_{{setup_, loop_, group_, tasks_, table_, report_, handovers_, supervisors_, orders_, placement_, stays_},
        std::bind_front(&Dispatcher::renew_forecasts, &dispatcher_)};
    Dispatcher dispatcher_{{setup_, group_, tasks_, table_, policy_, role_, starts_}};
    JobBalancing balancing_{{setup_, loop_, link_, control_, stats_, tasks_, table_, policy_, session_, activity_, detacher_,
        outgoing_, evictions_, role_, orders_, dispatcher_, exposures_}};
    AutomaticSaves saves_{{setup_, loop_, link_, group_, table_, report_, session_, proc_queries_},
        std::bind_front(&Job::end_supervisors, this)};
    JobFreezer freezer_{{setup_, loop_, control_, group_, table_, injector_, report_, outgoing_, saves_},
        {.queue_standing_of = std::bind_front(&Dispatcher::standing_of, &dispatcher_),
         .end_supervisor = std::bind_front(&Job::end_supervisors, this)}};
};

}  // namespace omx
