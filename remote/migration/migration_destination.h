// The node's side of a migration to it: it receives a running process's pages and recreates its threads. It owns the
// list of pre-copies that are being prepared. It may call the services and the other core components.
#pragma once
#include <vector>

#include "loader/restore/restore.h"
#include "protocol/security/route_messages.h"
#include "remote/files/contents/shared_copies.h"
#include "remote/process/records/guest.h"

namespace omx {

class Families;
class GuestInjector;
class GuestMappings;
class GuestRegistry;
class HomeSession;
class PeerLinks;
class Restorer;
class SignalDelivery;
class SignalMasks;
class Timekeeper;
struct WorkerSetup;

class MigrationDestination {
public:
    using Thread = GuestThread;
    using Process = GuestProcess;

    MigrationDestination(const WorkerSetup& setup, Loop& loop, Link& link, Guests& guests, Families& families,
                         GuestClocks& clocks, Contents& contents, SharedCopies& shared_copies, GuestInjector& injector,
                         HomeSession& session, Timekeeper& timekeeper, GuestMappings& mappings, SignalMasks& masks,
                         SignalDelivery& signals, Restorer& restorer)
        : setup_(setup),
          loop_(loop),
          link_(link),
          guests_(guests),
          families_(families),
          clocks_(clocks),
          contents_(contents),
          shared_copies_(shared_copies),
          injector_(injector),
          session_(session),
          timekeeper_(timekeeper),
          mappings_(mappings),
          masks_(masks),
          signals_(signals),
          restorer_(restorer) {}

    void join(GuestRegistry&);
    void open_route(PeerLinks&, const route::Accept&);
    void on_expect(const ExpectFrame&);
    bool gives_rooms(Process&, uint64_t notification, bool has_succeeded);
    void on_to_come(const ToComeFrame&);
    bool offer_pages();
    void on_pages_ahead(const PagesFrame&);
    void on_arrival(const ArrivalFrame&);
    void on_pages(const PagesFrame&);
    void make_threads(Process&);
    void on_go_on(const KillFrame&);
    bool sleep_broken_off(Thread&, user_regs_struct&);
    void take_early_expects();
    void forget_early_expect(HomePid);

private:
    void on_peer_frame(Process&, const Frame&);
    void on_route_end(Process&);
    bool has_rooms_for(HomePid, std::span<const AddressRange>);
    void refuse_awaited(HomePid);
    Status make_thread(Thread& leader, const ThreadState&);
    bool sleeps_on(Thread&, const ThreadState&, int64_t since);

    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Families& families_;
    GuestClocks& clocks_;
    Contents& contents_;
    SharedCopies& shared_copies_;
    GuestInjector& injector_;
    HomeSession& session_;
    Timekeeper& timekeeper_;
    GuestMappings& mappings_;
    SignalMasks& masks_;
    SignalDelivery& signals_;
    Restorer& restorer_;

    std::vector<ExpectFrame> expected_early_;  // These came before a stub could be made.
    // Processes whose source is being told which pages their stubs have.
    std::vector<HomePid> offering_;
};

bool fill(GuestProcess&, uint64_t address, View);
bool leave_call(GuestThread&);
void put_into_call(const GuestThread&, user_regs_struct&);
bool ends_what_it_met(const GuestThread&, user_regs_struct&, const siginfo_t&);

}  // namespace omx
