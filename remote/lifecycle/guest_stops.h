// Routes guests' ptrace stops and exits to the component that waits for them. It owns no state. It may call the
// services and the other core components. A GuestThread or GuestProcess may be gone when on_wait returns.
#pragma once
#include "remote/checkpoints/pages/split_remaps.h"
#include "remote/process/records/guest.h"

namespace omx {

class GuestRegistry;
class RemoteAccesses;
class CloneQueue;
class GuestInjector;
class Journals;
class MigrationSource;
class Restorer;
class SignalDelivery;
class SignalMasks;
class SyscallForwarder;
class Timekeeper;

class GuestStops {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;

    GuestStops(Loop& loop, Link& link, Guests& guests, const GuestRegistry& registry, GuestInjector& injector,
               Timekeeper& timekeeper, RemoteAccesses& remote_accesses, Journals& journals, SyscallForwarder& forwarder,
               SignalMasks& masks, SignalDelivery& signals, CloneQueue& clones, Restorer& restorer,
               MigrationSource& source)
        : loop_(loop),
          link_(link),
          guests_(guests),
          registry_(registry),
          injector_(injector),
          timekeeper_(timekeeper),
          remote_accesses_(remote_accesses),
          journals_(journals),
          forwarder_(forwarder),
          masks_(masks),
          signals_(signals),
          clones_(clones),
          restorer_(restorer),
          source_(source) {}

    void take_stops();
    void on_wait(HomeTid, int status, const rusage&);
    void held_reply(Thread&, const GuestCall&, const Reply&);

private:
    void on_stop(Thread&, int status);
    void on_trace_stop(Thread&);
    void on_thread_end(Thread&);
    void on_process_end(Process&, int status, const rusage&);

    Loop& loop_;
    Link& link_;
    Guests& guests_;
    const GuestRegistry& registry_;
    GuestInjector& injector_;
    Timekeeper& timekeeper_;
    RemoteAccesses& remote_accesses_;
    Journals& journals_;
    SyscallForwarder& forwarder_;
    SignalMasks& masks_;
    SignalDelivery& signals_;
    CloneQueue& clones_;
    Restorer& restorer_;
    MigrationSource& source_;
    SplitRemaps split_remaps_;
};

}  // namespace omx
