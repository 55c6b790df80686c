// Gives guests their lanes and takes them out of their islands (docs/lanes.md). It owns the island's code and the page
// that all islands read. It may call the services and the other core components.
#pragma once
#include <vector>

#include "protocol/event/spin.h"
#include "remote/process/guest.h"
#include "remote/process/island_state.h"

namespace omx {

class Delegations;
class CloneQueue;
class GuestRegistry;
class HomeSession;
class MetadataCache;
class OneWayCalls;
class ReadAhead;
class SignalMasks;
struct WorkerSetup;

class FastPath {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;

    FastPath(const WorkerSetup& setup, Link& link, Guests& guests, Spinner& spinner, HomeSession& session,
             OneWayCalls& one_way, Delegations& delegations, MetadataCache& metadata, ReadAhead& read_ahead,
             SignalMasks& masks, CloneQueue& clones)
        : setup_(setup),
          link_(link),
          guests_(guests),
          spinner_(spinner),
          session_(session),
          one_way_(one_way),
          delegations_(delegations),
          metadata_(metadata),
          read_ahead_(read_ahead),
          masks_(masks),
          clones_(clones) {}

    void join(GuestRegistry&);
    void end_lanes();
    void on_lane_reply(uint64_t id, View body);
    Status prepare_for_lanes();
    void heat(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void take_lane(UniqueFd, uint64_t number);
    void turn_lane_off(Process&);
    void close_island(Process&);
    bool tell_island(Process&);
    bool is_alone(Process&);
    void tell_read_file(Process&);
    void heat_site(Thread&, unsigned calls);
    void on_lane_exit(Thread&, uint64_t notification);
    void let_out_who_waits();
    void on_lane_stop(Thread&);
    void on_ping(const Frame&);
    bool is_on() const { return news_ != nullptr; }
    int island_code() const { return island_code_.get(); }
    int island_news() const { return island_news_.get(); }

private:
    void ask_what_became_of_it(Thread&, const omx_lane&);
    void forget_lane(Process&);
    void ask_for_lane(Process&);
    bool turn_lane_on(Process&, uint64_t notification);
    bool let_out(Thread&);
    void finish_lane_exit(Thread&);
    bool is_about_to_stop(const Process&);

    const WorkerSetup& setup_;
    Link& link_;
    Guests& guests_;
    Spinner& spinner_;
    HomeSession& session_;
    OneWayCalls& one_way_;
    Delegations& delegations_;
    MetadataCache& metadata_;
    ReadAhead& read_ahead_;
    SignalMasks& masks_;
    CloneQueue& clones_;

    UniqueFd island_code_, island_news_;  // Every guest maps these.
    omx_news* news_ = nullptr;            // The worker's mapping of island_news_.
    uint64_t last_lane_ = 0;
    std::vector<HomeTid> leaving_;  // Threads that are leaving their islands.
};

// It has more to gain from a delegation: it leaves its lane at its next call, and does not get one soon.
void avoid_lane(GuestProcess&);
void forget_files(GuestProcess&);
IslandMove leave_island(GuestThread&);
IslandMove leave_island(GuestThread&, bool faulted, user_regs_struct&);
bool island_holds_back(GuestThread&, int signal, const siginfo_t&, user_regs_struct&);

}  // namespace omx
