// Takes a guest's trapped call, decides where it runs, sends it home and applies the reply. It owns the counts of calls
// in flight. It may call the services and the other core components.
#pragma once
#include "remote/forwarding/syscalls/busy_polls.h"
#include "remote/process/records/guest.h"

namespace omx {

struct SyscallForwarderDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Contents& contents_;
    GuestInjector& injector_;
    HomeSession& session_;
    OneWayCalls& one_way_;
    Delegations& delegations_;
    Timekeeper& timekeeper_;
    Journals& journals_;
    FileCalls& files_;
    GuestMappings& mappings_;
    DescriptorCalls& descriptors_;
    SignalMasks& masks_;
    CloneQueue& clones_;
    Restorer& restorer_;
    GuestStops& stops_;
    MigrationSource& source_;
};

class SyscallForwarder : SyscallForwarderDeps, GuestNames {
public:
    explicit SyscallForwarder(const SyscallForwarderDeps& deps) : SyscallForwarderDeps(deps) {}

    void join(GuestRegistry&);
    void on_listener(Listener&);
    void on_call(Listener&, const seccomp_notif&);
    // The filter has stopped the thread in time, gettimeofday or getcpu of the vsyscall page.
    void answer_vsyscall(Thread&);
    bool forward(Thread&, uint64_t notification, uint32_t nr, const CallArgs&, bool both = false);
    bool begins_long_transfer(Thread&, const GuestCall&);
    void transfer_piece(Thread&, uint64_t notification);
    void on_reply(uint64_t id, View body);
    void lose(Process&, uint32_t nr, const CallArgs&, std::string_view why);
    void go_home_for(Thread&, uint64_t notification, uint32_t nr, const CallArgs&, std::string_view why);
    void after_call(Thread&, const GuestCall&, int64_t result);

private:
    void begin_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void begin_cpu_number_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void begin_ethtool_call(Thread&, GuestCall);
    void begin_life_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    bool begins_shorter_write(Thread&, const GuestCall&);
    void go_on_transferring(Thread&, const GuestCall& answered, const ReplyHead&);
    void finish_call(Thread&, const GuestCall&, const Reply&);
    void come_home(Thread&, const GuestCall&, View reason);
    bool answered_here(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    Process* guest_of(const Process& caller, uint64_t number);
    void begin_memory_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&, std::string_view why);
    void finish_memory_copy(Thread&, const GuestCall&);

    BusyPolls busy_polls_{guests_};
    uint64_t last_call_ = 0;
    Bytes scratch_;
};

}  // namespace omx
