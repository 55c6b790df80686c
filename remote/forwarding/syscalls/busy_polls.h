// Answers the polls of guests that spin while they wait, so that few of them reach home. An empty answer is a snapshot:
// it ends as soon as its process does or learns anything else. It owns what is known of those guests' polls.
#pragma once
#include "remote/forwarding/syscalls/empty_polls.h"
#include "remote/forwarding/syscalls/wait_credit.h"
#include "remote/process/records/guest.h"

namespace omx {

class BusyPolls {
public:
    explicit BusyPolls(Guests& guests) : guests_(guests) {}

    // For each trapped call. True if its result is 0, and its buffer says so.
    bool finds_nothing(GuestThread&, uint32_t nr, const CallArgs&);
    // For each reply, before the process counts as knowing it.
    void on_reply(GuestThread&, const ReplyHead&);
    void forget(HomePid pid) { spins_.erase(pid), credits_.erase(pid), timer_users_.erase(pid); }

private:
    struct Spin {
        EmptyPolls polls;
        Moment moment = 0;  // Its answers hold while the process knows of nothing later.
        bool shares_memory = false;
    };
    bool is_known_empty(GuestThread&, uint32_t nr, const CallArgs&);
    void end_spin(GuestProcess&);

    Guests& guests_;
    std::map<HomePid, Spin> spins_;
    std::map<HomePid, WaitCredit> credits_;
    std::set<HomePid> timer_users_;  // They can know by the clock that a descriptor is ready.
};

}  // namespace omx
