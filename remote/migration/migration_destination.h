// The node's side of a migration to it: it receives a running process's pages and recreates its threads. It owns the
// list of pre-copies that are being prepared. It may call the services and the other core components.
#pragma once
#include <vector>

#include "loader/restore/restore.h"
#include "protocol/security/route_messages.h"
#include "remote/files/contents/shared_copies.h"
#include "remote/process/records/guest.h"

namespace omx {

struct MigrationDestinationDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Families& families_;
    CheckpointSource& checkpoints_;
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
};

class MigrationDestination : MigrationDestinationDeps, GuestNames {
public:
    explicit MigrationDestination(const MigrationDestinationDeps& deps) : MigrationDestinationDeps(deps) {}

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

    std::vector<ExpectFrame> expected_early_;  // These came before a stub could be made.
    // Processes whose source is being told which pages their stubs have.
    std::vector<HomePid> offering_;
};

bool fill(GuestProcess&, uint64_t address, View);
bool leave_call(GuestThread&);
void put_into_call(const GuestThread&, user_regs_struct&);
bool ends_what_it_met(const GuestThread&, user_regs_struct&, const siginfo_t&);

}  // namespace omx
