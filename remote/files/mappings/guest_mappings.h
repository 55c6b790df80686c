// Makes guests' mappings of home's files, private, lazy or shared, and follows their memory
// limits. It owns the timer that polls shared mappings. It may call the services and the other core components.
#pragma once
#include <optional>

#include "remote/files/contents/shared_copies.h"
#include "remote/files/mappings/removed_files.h"
#include "remote/files/mappings/sync_budget.h"
#include "remote/process/records/guest.h"

namespace omx {

struct GuestMappingsDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Contents& contents_;
    LazyFiles& lazy_files_;
    SharedCopies& shared_copies_;
    GuestInjector& injector_;
    HomeSession& session_;
    Delegations& delegations_;
    SyscallForwarder& forwarder_;
    Restorer& restorer_;
    MigrationSource& source_;
    CloneQueue& clones_;
};

class GuestMappings : GuestMappingsDeps, GuestNames {
public:
    explicit GuestMappings(const GuestMappingsDeps& deps) : GuestMappingsDeps(deps) {}

    void join(GuestRegistry&);
    void finish_mmap(Thread&, const GuestCall&, const Reply&);
    void finish_lock(Thread&, const GuestCall&, const Reply&);
    void tell_shared(uint32_t nr = 0);
    // The same, and also those to large mappings if this call of the process could reveal them. Home also hears which
    // removed files the process has unmapped.
    void tell_stores(Process&, uint32_t nr, const CallArgs&);
    void on_messages(View body);
    void look_for_done();
    void look_at_shared();
    void on_shared(const SharedFrame&);
    void on_shared_over(const SharedOver&);
    void sync_shared(Thread&, uint64_t notification, const CallArgs&);
    const FileKey* file_of(FileId) const;
    bool may_be_lazy(const FileKey&, bool program);
    void watch_arrivals_files(Process&);
    void begin_lazy_mapping(Thread&);
    bool watch_childs_mappings(Thread& child, const std::shared_ptr<LazySpace>& parents);
    void wait_for_content(Thread&, uint64_t notification, const ProcessMemory::Missing&);
    void follow_limit(Thread&, const GuestCall&);

private:
    void let_go_of_shared(Process&);
    void install_and_proceed(HomeTid, const GuestCall&, Result<SharedFd>);
    void map_shared(Thread&, const GuestCall&, const FileKey&, const SharedGrant&);
    bool tell_large();
    bool take(const mapping::Filling& content) { return shared_copies_.on_content(content); }
    bool take(const mapping::Stale&);
    bool take(const mapping::Removed&);
    bool may_be_mapped_soon(FileId);
    void tell_unmapped(Process* caller);
    bool may_be_mapping(const Process&, uint64_t handle);
    void tick_for_shared(unsigned ms);
    void on_shared_tick();
    bool to_be_mapped_lazily(const Process&, const CallArgs&, const FileKey&);
    void map_lazily(Thread&, const GuestCall&, const FileKey&);
    void make_lazy_mapping(Thread&);
    void lazy_mapping_made(Thread&, uint64_t at);
    void lazy_mapping_failed(Thread&, uint64_t at, int64_t error);
    void give_up_laziness(Thread&, const Error&);
    bool watch_faults(Thread&, int number);
    void on_faults(const std::weak_ptr<LazySpace>&);
    void fill_hole(Process&, uint64_t page);
    void childs_mappings_watched(Thread&, int number);
    void begin_again(Thread&, uint64_t notification);

    Alarm shared_tick_{loop_, [this] { on_shared_tick(); }};  // Polls shared mappings between calls.
    unsigned shared_tick_ms_ = 0, shared_ticks_ = 0;          // Its last period, and how often it has fired.
    SyncBudget sync_budget_;
    RemovedFiles removed_;
    bool is_too_costly_ = false;  // Guests cannot be sent home in the middle of a call, so the timer does it.
    uint64_t last_wanted_ = 0;
};

void apply_limits(HomePid, const NodeLimits&);
std::optional<rlimit> wanted_limit(GuestThread&, uint32_t nr, const CallArgs&);

}  // namespace omx
