// The worker: pid 1 of the guests' namespace, and parent and tracer of all of them. It runs one event loop, owns the
// components (docs/internals/architecture.md) and routes the link's frames to them.
#pragma once
#include <sys/syscall.h>

#include "protocol/event/load.h"
#include "remote/checkpoints/families/families.h"
#include "remote/checkpoints/pages/checkpoint_source.h"
#include "remote/files/cache/descriptor_calls.h"
#include "remote/files/cache/file_calls.h"
#include "remote/files/cache/metadata_cache.h"
#include "remote/files/cache/program_states.h"
#include "remote/files/delegation/delegations.h"
#include "remote/files/mappings/guest_limits.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/files/mappings/remote_accesses.h"
#include "remote/files/pieces/piece_reader.h"
#include "remote/files/procfs/activity_meter.h"
#include "remote/files/procfs/node_procfs.h"
#include "remote/forwarding/island/fast_path.h"
#include "remote/forwarding/island/journals.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/guest_stops.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/grace_period.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/links/peers/peer_links.h"
#include "remote/migration/migration_destination.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

class Worker {
public:
    Worker(WorkerSetup, Loop&, Link&);
    ~Worker();
    // Until the link ends. No guest is left afterwards.
    Status run();

private:
    void on_link();
    void on_reconnected();
    void on_frame(const Frame&);
    void on_cache(View body);
    void on_route(View body);
    void on_clock(const ClockFrame&);
    void end_everything();
    void on_side_door();
    void dispatch(const Frame&, auto& component, auto handler);
    void on_pace(uint64_t holds_back, const KillFrame&);

    WorkerSetup setup_;
    Loop& loop_;
    Link& link_;
    GuestClocks clocks_;
    PeerLinks peers_{loop_, setup_.has_daemon ? setup_.side_door.get() : -1, setup_.features};
    Contents contents_;
    LazyFiles lazy_files_;                    // outlives all who have one
    SharedCopies shared_copies_;
    Guests guests_;
    GuestRegistry registry_;
    Load load_;

    // Components refer to later ones, so no constructor may call another component.
    GuestInjector injector_{
        {.has_to_clone = std::bind_front(&CloneQueue::has_to_clone, &clones_),
         .lose = std::bind_front(&SyscallForwarder::lose, &forwarder_),
         .rest = std::bind_front(&MigrationSource::rest, &source_)}};
    HomeSession session_{loop_, link_};
    AbsentHome absent_home_{loop_, std::chrono::seconds(setup_.patience_s),
        {.suspend = std::bind_front(&GuestLimits::suspend_for_home, &limits_),
         .ask_clock = [this] { link_.send(FrameType::clock_ask, 0, ClockAsk{clocks_.now(), 0}); },
         .expel = [this] { session_.say_ending(kNodeExpels); }}};
    GracePeriod grace_{{setup_, loop_, link_, session_, absent_home_}, std::bind_front(&Worker::on_reconnected, this)};
    OneWayCalls one_way_{loop_, link_, guests_, contents_,
        {.tell_shared = std::bind_front(&GuestMappings::tell_shared, &mappings_)}};
    Timekeeper timekeeper_{{loop_, link_, guests_, clocks_, injector_},
        {.sleep_broken_off = std::bind_front(&MigrationDestination::sleep_broken_off, &destination_)}};
    PieceReader pieces_{loop_, link_, setup_.features,
        {.connect_to_cache = std::bind_front(&Contents::connect_to_pieces, &contents_),
         .before_cached_data = std::bind_front(&Journals::before_frame, &journals_)}};
    Delegations delegations_{{setup_, loop_, link_, guests_, one_way_, pieces_},
        {.forward = [this](auto& t, auto& call) { masks_.tell_mask(t), forwarder_.forward(t, call.notification, call.nr, call.args, call.both); },
         .tell_stores = [this](auto& p) { mappings_.tell_stores(p, SYS_write, {}); },
         .restart = [](auto& t, auto& call) { interrupt_call(t, call, abi::kErestartNoIntr); },
         .before_answer = std::bind_front(&Journals::before_answer, &journals_),
         .end_loans = std::bind_front(&Journals::end_loans, &journals_)}};
    Families families_{setup_, loop_, link_, guests_,
        {.is_kernel_cloning = std::bind_front(&CloneQueue::kernel_is_cloning, &clones_),
         .on_stub_lost = [this](HomePid pid) { stops_.on_wait(HomeTid(pid.value), SIGKILL, {}); },
         .vacate = std::bind_front(&Snapshots::vacate, &snapshots_)}};
    Snapshots snapshots_{setup_, std::bind_front(&CloneQueue::kernel_is_cloning, &clones_)};
    CheckpointSource checkpoints_{setup_, link_, guests_, snapshots_, std::bind_front(&MigrationSource::on_come, &source_)};
    NodeProcfs procfs_{link_, guests_, session_,
        {.file_of = std::bind_front(&GuestMappings::file_of, &mappings_)}};
    ActivityMeter activity_{link_, guests_};
    CachedFiles cached_files_{contents_, std::bind_front(&OneWayCalls::tell_message, &one_way_)};
    MetadataCache metadata_{guests_, cached_files_, std::bind_front(&Journals::before_names, &journals_),
        std::bind_front(&OneWayCalls::tell_message, &one_way_)};
    DescriptorCalls descriptors_{setup_.features, guests_, one_way_, delegations_};
    FileCalls files_{{setup_, guests_, contents_, one_way_, cached_files_, metadata_, descriptors_},
        {.restart = [](auto& t, auto& call) { interrupt_call(t, call, abi::kErestartNoIntr); },
         .tell_stores = [this](auto& p) { mappings_.tell_stores(p, SYS_write, {}); },
         .before_answer = std::bind_front(&Journals::before_answer, &journals_)}};
    ProgramStates programs_{guests_, metadata_};
    GuestMappings mappings_{{setup_, loop_, link_, guests_, contents_, lazy_files_, shared_copies_, injector_, session_,
        delegations_, forwarder_, restorer_, source_, clones_}};
    RemoteAccesses remote_accesses_{injector_,
        {.forward = [this](auto& t, auto& args) { masks_.tell_mask(t), forwarder_.forward(t, 0, SYS_futex, args); },
         .bring_home = [this](auto& p, auto& reason) { source_.bring_home(p, reason, "futex"); },
         .resume_after_fault = [this](auto& t, auto& regs) { signals_.resume_after_fault(t, SIGBUS, regs); }}};
    FastPath fast_path_{setup_, guests_, metadata_};
    Journals journals_{{setup_, loop_, guests_, one_way_, delegations_, metadata_, descriptors_, files_, fast_path_}};
    SyscallForwarder forwarder_{{setup_, loop_, link_, guests_, contents_, injector_, session_, one_way_, delegations_,
        timekeeper_, journals_, files_, mappings_, descriptors_, masks_, clones_, restorer_, stops_, source_}};
    SignalMasks masks_{{link_, guests_, injector_, one_way_, forwarder_}};
    SignalDelivery signals_{{setup_, link_, guests_, injector_, session_, delegations_, mappings_,
        remote_accesses_, fast_path_, forwarder_, masks_, clones_, restorer_, source_, destination_}};
    CloneQueue clones_{{setup_, link_, guests_, families_, injector_, session_, one_way_, timekeeper_, descriptors_, mappings_,
        forwarder_, masks_, signals_, restorer_, source_}};
    Restorer restorer_{{setup_, loop_, link_, guests_, families_, registry_, clocks_, contents_, lazy_files_, shared_copies_,
        injector_, session_, one_way_, timekeeper_, metadata_, programs_, mappings_, fast_path_, forwarder_, masks_, clones_,
        source_, destination_}};
    GuestStops stops_{{loop_, link_, guests_, registry_, injector_, timekeeper_, remote_accesses_, journals_,
        forwarder_, masks_, signals_, clones_, restorer_, source_}};
    MigrationSource source_{{setup_, loop_, link_, guests_, registry_, clocks_, injector_, timekeeper_,
        checkpoints_, mappings_, forwarder_, masks_, signals_, clones_, restorer_}};
    MigrationDestination destination_{{setup_, loop_, link_, guests_, families_, checkpoints_, clocks_, contents_, shared_copies_,
        injector_, session_, timekeeper_, mappings_, masks_, signals_, restorer_}};
    GuestLimits limits_{{setup_, link_, guests_, signals_, restorer_}};
};

}  // namespace omx
