// Keeps guests' signal masks, actions and pending signals in step with their deputies'. Its state is in each guest's
// record. It may call the services and the other core components.
#pragma once
#include "remote/process/records/guest.h"

namespace omx {

struct SignalMasksDeps {
    Link& link_;
    Guests& guests_;
    GuestInjector& injector_;
    OneWayCalls& one_way_;
    SyscallForwarder& forwarder_;
};

class SignalMasks : SignalMasksDeps, GuestNames {
public:
    explicit SignalMasks(const SignalMasksDeps& deps) : SignalMasksDeps(deps) {}

    void join(GuestRegistry&);
    void use_up_handler(Thread&, int signal);
    void on_more_signals(const MaskFrame&);
    bool asks_for_next_signal(Thread&);
    void on_next_signal(Thread&, const Reply&);
    bool hands_back(Thread&, int status);
    void tell_mask(Thread&);
    bool tells_action(Thread&, const CallArgs&);

private:
    bool tell_action(Thread&, int signal, const SignalAction&, bool used_up = false);
};

void follow_mask(GuestThread&, const CallArgs&);
void note_handler(GuestThread&, const CallArgs&);
void note_handlers(GuestProcess&, const Image&);
void report_handlers(const GuestProcess&, Image&);
void note_pending_call(GuestThread&, const GuestCall&);
uint64_t signals_missed_by(const GuestThread&, uint32_t nr, const CallArgs&);
bool hands_back_first(GuestThread&, const GuestCall&);
bool hands_back_before_exec(GuestThread&);
void begin_handing_back(GuestThread&, uint64_t wanted);
bool hides_from_signals(const GuestThread&);
bool mask_stays_here(GuestThread&, const CallArgs&);

}  // namespace omx
