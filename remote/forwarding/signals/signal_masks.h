// Keeps guests' signal masks, actions and pending signals in step with their deputies'. Its state is in each guest's
// record. It may call the services and the other core components.
#pragma once
#include "remote/process/records/guest.h"

namespace omx {

class CloneQueue;
class GuestInjector;
class GuestRegistry;
class OneWayCalls;
class SyscallForwarder;
struct WorkerSetup;

class SignalMasks {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;

    SignalMasks(const WorkerSetup& setup, Link& link, Guests& guests, GuestInjector& injector, OneWayCalls& one_way,
                SyscallForwarder& forwarder, CloneQueue& clones)
        : setup_(setup),
          link_(link),
          guests_(guests),
          injector_(injector),
          one_way_(one_way),
          forwarder_(forwarder),
          clones_(clones) {}

    void join(GuestRegistry&);
    void use_up_handler(Thread&, int signal);
    void on_more_signals(const MaskFrame&);
    bool asks_for_next_signal(Thread&);
    void on_next_signal(Thread&, const Reply&);
    bool hands_back(Thread&, int status);
    void tell_mask(Thread&);
    bool tells_mask(Thread&, uint64_t mask);
    bool tells_mask_call(Thread&, const CallArgs&);
    bool tells_action(Thread&, const CallArgs&);
    void follow_mask(Thread&, const CallArgs&);
    void weigh_gates(Process&);
    void note_mask_call(Thread&);
    void build_gates(Thread&);

private:
    bool may_tell_masks(const Thread&) const;
    bool tell_action(Thread&, int signal, const SignalAction&, bool used_up = false);

    const WorkerSetup& setup_;
    Link& link_;
    Guests& guests_;
    GuestInjector& injector_;
    OneWayCalls& one_way_;
    SyscallForwarder& forwarder_;
    CloneQueue& clones_;
};

void note_handler(GuestThread&, const CallArgs&);
void note_handlers(GuestProcess&, const Image&);
void report_handlers(const GuestProcess&, Image&);
void note_pending_call(GuestThread&, const GuestCall&);
uint64_t signals_missed_by(const GuestThread&, uint32_t nr, const CallArgs&);
bool hands_back_first(GuestThread&, const GuestCall&);
bool hands_back_before_exec(GuestThread&);
void begin_handing_back(GuestThread&, uint64_t wanted);
bool hides_from_signals(const GuestThread&);
bool action_stays(GuestThread&, const CallArgs&);
bool mask_stays_here(GuestThread&, const CallArgs&);
void note_first_call(GuestThread&);
void put_gates_back(GuestProcess&);

}  // namespace omx
