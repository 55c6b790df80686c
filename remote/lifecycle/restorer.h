// Builds a guest from an image, for an exec or a migration. It owns the restores in progress. It may call the services
// and the other core components.
#pragma once
#include <deque>
#include <unordered_map>
#include <vector>

#include "remote/files/contents/shared_copies.h"
#include "remote/process/records/guest.h"
#include "remote/process/records/images.h"
#include "remote/process/records/worker_setup.h"
#include "remote/process/start/guest_priority.h"

namespace omx {

struct RestorerDeps {
    const WorkerSetup& setup_;
    Loop& loop_;
    Link& link_;
    Guests& guests_;
    Families& families_;
    const GuestRegistry& registry_;
    GuestClocks& clocks_;
    Contents& contents_;
    LazyFiles& lazy_files_;
    SharedCopies& shared_copies_;
    GuestInjector& injector_;
    HomeSession& session_;
    OneWayCalls& one_way_;
    Timekeeper& timekeeper_;
    MetadataCache& metadata_;
    ProgramStates& programs_;
    GuestMappings& mappings_;
    FastPath& fast_path_;
    SyscallForwarder& forwarder_;
    SignalMasks& masks_;
    CloneQueue& clones_;
    MigrationSource& source_;
    MigrationDestination& destination_;
};

class Restorer : RestorerDeps, GuestNames {
public:
    explicit Restorer(const RestorerDeps& deps) : RestorerDeps(deps) {}

    bool is_to_be_mapped(uint64_t handle);
    bool is_to_be_mapped(FileId);
    void begin_exec(Thread&);
    void join(GuestRegistry&);
    void on_image(const ImageFrame&);
    void take_in(std::unique_ptr<Restore>);
    // For an image that will not be restored. Home keeps its files open until it hears of them.
    void decline_files(View image);
    void start_waiting_stubs();
    // False: it is worth trying again in a moment.
    bool make_room_for(HomePid, InnerPid);
    bool is_here(HomePid);
    void image_failed(HomePid, const std::string& why);
    void on_stub_call(Thread&, uint64_t notification, uint32_t nr, const CallArgs&);
    void on_stub_exec_stop(Thread&);
    void start_image(Thread&);
    void request_exec(Thread&);
    void on_exec_event(Thread&);
    Restore* restore_of(HomePid pid) const {
        auto found = restores_.find(pid);
        return found == restores_.end() ? nullptr : found->second.get();
    }
    bool forget_restore(HomePid pid) { return restores_.erase(pid) > 0; }
    uint64_t new_serial() { return ++last_restore_; }
    void queue_for_ids(HomePid pid) { stubs_waiting_.push_back(pid); }

private:
    Result<Image> admit(const Restore&);
    std::vector<SharedFd> shared_files_of(const Image&) const;
    Result<SharedFd> arriving_memory(const FileKey&);
    void open_lazily(Restore&);
    void file_arrived(HomePid, uint64_t serial, size_t index, Result<SharedFd>);
    void image_complete(Restore&);
    bool has_room_for_stub();
    Status start_stub(HomePid, InnerPid);
    void on_stub_ready(Process&, uint64_t notification, const CallArgs&);
    void send_home_if_unwelcome(Process&, bool is_exec);
    void hand_plan(Process&, uint64_t notification);
    Status hand_plan(Process&, Restore&, uint64_t notification);
    void exec_stub(Thread&);

    std::unordered_map<HomePid, std::unique_ptr<Restore>> restores_;
    std::deque<HomePid> stubs_waiting_;  // Restores that wait until ids can be chosen.
    uint64_t last_restore_ = 0;
    // The shared memory of a migration group that is arriving, by home's inode.
    std::unordered_map<uint64_t, std::weak_ptr<const UniqueFd>> arriving_memory_;
    GuestPriority priority_{loop_, setup_.guest_nice};
    HomePid surplus_;  // The last new program that was beyond the limit of processes.
};

Result<SharedFd> shared_memory(uint64_t bytes, bool writable = true);

}  // namespace omx
