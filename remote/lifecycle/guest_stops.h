// Routes guests' ptrace stops and exits to the component that waits for them. It owns no state. It may call the
// services and the other core components. A thread or process may have ended when on_wait returns.
#pragma once
#include "remote/checkpoints/pages/split_remaps.h"
#include "remote/process/records/guest.h"

namespace omx {

struct GuestStopsDeps {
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
};

class GuestStops : GuestStopsDeps, GuestNames {
public:
    explicit GuestStops(const GuestStopsDeps& deps) : GuestStopsDeps(deps) {}

    void take_stops();
    void on_wait(HomeTid, int status, const rusage&);
    void held_reply(Thread&, const GuestCall&, const Reply&);

private:
    void on_stop(Thread&, int status);
    void on_trace_stop(Thread&);
    void on_thread_end(Thread&);
    void on_process_end(Process&, int status, const rusage&);

    SplitRemaps split_remaps_;
};

}  // namespace omx
