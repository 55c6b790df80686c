// The node's side of a migration away from it: it freezes and dumps a guest and sends its pages. It owns the queues of
// guests that send or wait to leave. It may call the services and the other core components.
#pragma once
#include <vector>

#include "protocol/event/alarm.h"
#include "protocol/security/route_messages.h"
#include "remote/process/records/guest.h"

namespace omx {

struct MigrationSourceDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    const GuestRegistry& registry_;
    GuestClocks& clocks_;
    GuestInjector& injector_;
    Timekeeper& timekeeper_;
    CheckpointSource& checkpoints_;
    GuestMappings& mappings_;
    SyscallForwarder& forwarder_;
    SignalMasks& masks_;
    SignalDelivery& signals_;
    CloneQueue& clones_;
    Restorer& restorer_;
};

class MigrationSource : MigrationSourceDeps, GuestNames {
public:
    explicit MigrationSource(const MigrationSourceDeps& deps) : MigrationSourceDeps(deps) {}

    void bring_home(Process&, const std::string& reason, const std::string& call);
    bool dies_at_home(Thread&, const siginfo_t&, bool from_home);
    bool has_next_program(HomePid) const;
    void bring_who_is_alone();
    void on_come(const ComeFrame&);
    void begin_on_the_way(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void join_homing(Process& parent, Process& child);
    void rest(Thread&, Resume);
    void ask_to_leave(Process&);
    void stays_behind(Process&, bool comes_later = false);
    void answer_at_rest(Thread&, const GuestCall&, const ReplyHead&);
    void on_let_come(const KillFrame&);
    void on_ready(const ReadyFrame&);
    void on_written(const PagesFrame&);
    void on_stays(const KillFrame&);
    void open_route(PeerLinks&, const route::Connect&);
    void close_route(HomePid);
    void send_pages();
    void on_held(const HeldFrame&);
    void on_expected(const ExpectedFrame&);
    void make_userfault(Thread&);
    bool send_ahead();
    void on_kill_old_copy(const KillFrame&);
    void cancel_exit_effects(Process&);
    // False if the link is full: it reports when it takes more.
    bool can_send_pages();

private:
    void set_out(Process&, Homing);
    bool shares_all_memory(const Process&);
    void wait_to_be_alone(Process&, const std::string& reason, const std::string& call);
    void stop_for_home(Thread&);
    bool forget_ended_leader(Thread&);
    void cannot_go_home(Process&, std::string_view why);
    Status send_home(Process&);
    bool is_held_back(const Process&);
    Link& way_of_pages(const Process&);
    void stop_when_all_is_there(Process&);
    void tell_what_passed(Process&, uint64_t least = 0);
    void end_precopy_to_peer(Process&, bool has_all_arrived);
    void collect_pending(Process&, Image&);
    Status ask_the_kernel(Process&, GuestCapture&);
    void begin_way_home(Process&, const std::string& reason);
    void stop_behind_its_memory(Process&);
    void look_who_goes_ahead();
    void begin_rounds(Process&, UniqueFd userfault);

    Alarm ahead_look_{loop_, [this] { look_who_goes_ahead(); }};
    // Processes whose memory is being pre-copied from here.
    std::vector<HomePid> ahead_;
    std::vector<HomePid> sending_;             // Frozen processes whose pages are being sent.
    std::vector<ComeFrame> wait_to_be_alone_;  // These wait for others to leave their address space.
    // Shared memory, by inode, that has been sent with one member of a migration group that has not all left yet.
    SentMemory shared_sent_;
};

bool goes_ahead_home(const GuestThread&, uint32_t nr, const CallArgs&);
void rest_behind_call(GuestThread&);
void take_answer(const std::optional<ReplyHead>&, user_regs_struct&);
void end_what_never_began(GuestThread&, user_regs_struct&);
void turn_home(Homing&, const std::string& reason, const std::string& call);
bool can_make_userfault(const GuestThread&);

}  // namespace omx
