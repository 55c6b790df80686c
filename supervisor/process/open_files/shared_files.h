// Files that guests have mapped shared while they are away, home's half: the real file, mapped here as well, and its
// twin. What the node's guests have changed is stored into it before anything that they have said later is done; what
// anybody has changed here is told ahead of every answer. The descriptor is a copy of the guest's own, as a mapping of
// its own would hold it: locks, the right to write, the life of a file without a name are as natively.
//
// Only the node's guests may use such a file. A write lease holds up other opens, and supervisor/files/mappings/file_recalls.h the
// processes that have a descriptor already.
#pragma once
#include <sys/stat.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "protocol/transport/link.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/os/file_lease.h"
#include "supervisor/base/os/inotify.h"

namespace omx {

class MigrationRegistry;

class SharedFiles {
public:
    struct File {
        uint64_t handle = 0, device = 0, inode = 0;
        UniqueFd fd;
        std::unique_ptr<FileLease> lease;        // A file without a name may have none.
        std::set<HomePid> users;                 // These have mapped it, and may have unmapped it since.
        bool writable = false;
        std::byte* memory = nullptr;             // kMaxSharedBytes of it, however long it is
        uint64_t large_bytes = 0;                // not 0: all of it is mapped, and only the node has a twin (large_mappings.h)
        int64_t mtime_ns = 0;                    // of a large one, after our last store
        Twin twin;
        uint64_t number = 0;                     // frames sent of it
        uint32_t grants = 0;
        uint32_t awaited = 0;
        bool being_granted = false;              // the answer that has its content is about to leave
        int watch = -1;                          // of inotify
        bool tells_changes = false;              // by that
        bool over = false;                       // who has it mapped has been told to come home
        std::string why_over;
        std::vector<uint64_t> changed_in;        // for each byte: the frame in which home last told of it
        bool is_abandoned() const { return !fd; }
        size_t mapped_bytes() const { return large_bytes ? large_bytes : kMaxSharedBytes; }
        ~File();
    };

    struct Hooks {
        std::function<void()> on_recalled, on_released;
    };

    // `is_guest` says of a process that it runs on the node, and is not on its way elsewhere.
    explicit SharedFiles(std::function<bool(HomePid)> is_guest) : is_guest_(std::move(is_guest)) {}
    void set_hooks(Hooks hooks) { hooks_ = std::move(hooks); }

    // `file` is the descriptor with which `user` has mapped a file shared. An error says why it can't be shared with a
    // node. `next_handle` is used up if the file is a new one. It must be made exclusive before it is granted.
    Result<File*> share(HomePid user, UniqueFd file, uint64_t& next_handle, Features);
    // Makes sure that only guests and those that are `leaving` use it, and that no other process can begin to.
    Status make_exclusive(File&, const std::vector<HomePid>& leaving = {});
    // Why that would fail for a file that `user` is to leave with. Empty if it is worth trying.
    std::string why_not_exclusive(int file, HomePid user, const std::vector<HomePid>& leaving) const;
    // `file` is another open file of the same inode and mode.
    static Status replace_descriptor(File&, UniqueFd file);
    // A descriptor that is sent over a socket cannot be found until it is received, so its file is never shared.
    void note_passed(const struct stat&);
    void join(MigrationRegistry&);
    void inherit(HomePid parent, HomePid child);
    void forget_user(HomePid);
    // It ends without its node. Files that only it has used are released now, and their later stores are dropped.
    void abandon_user(HomePid);
    // Those that the process has mapped or has open; `through` is one of its threads.
    std::vector<File*> used_by(HomePid, HomeTid through);
    static bool may_write(int fd);
    // Of a file system where stores into a mapping and write() meet in one page cache, and nobody on another machine has
    // the file, too.
    static bool one_page_cache(int fd);
    // Ends a large one if something other than our stores has changed it.
    void check_large(File&, Link&);
    // What the node is told of it, content included; `writable`: by this descriptor. Until `granted` nothing else is.
    ArrivalFrame::Shared grant(File&, bool writable);
    static void granted(File& f) { f.being_granted = false; }
    // By who is about to leave with it, until he has left or stays.
    struct NoMore {
        SharedFiles* files;
        void operator()(File* f) const;
    };
    using Awaited = std::unique_ptr<File, NoMore>;
    Awaited await(File& f) { return f.awaited++, Awaited(&f, {this}); }

    // What has changed at home, onto the link.
    void tell(Link&);
    Status on_changes(const SharedFrame&);
    void on_done(const SharedDone&);
    // An error if the node's stores could overwrite those of a process that the lease has failed to hold up.
    static Status may_store(File&);
    // An error, unless the store that ends at `end` has failed because the file has shrunk.
    static Status store_failed(const File&, uint64_t end);
    // Of a large one that has only our own changes.
    static void note_time(File&);
    // Who has it mapped on the node must come home.
    void recall(File&, Link&, const std::string& reason);
    // Those for which an open waits.
    void recall_wanted(Link&);
    // False if none is outstanding.
    bool repeat_recalls(Link&);
    // msync of a file, or (0) of all. A result of the kernel's.
    int64_t sync(uint64_t handle, int flags) const;

    // The loop calls `handler` when one of these files has been changed or opened here.
    void report_events(Loop& loop, Loop::Handler handler) { events_.run_in(loop, std::move(handler)); }
    void on_events(Link&);

    bool empty() const { return files_.empty(); }
    // There is no node any more.
    void forget_all();
    File* find(uint64_t handle);
    File* find(uint64_t device, uint64_t inode);

private:
    void watch(File&);
    void forget(const File&);
    bool has_room_for(uint64_t bytes) const;
    bool file_has_changed(File&, Link&, Bytes& now);
    std::string obstacle_to(int file, const std::vector<HomePid>& leaving) const;
    std::function<bool(HomePid)> is_guest_;
    Hooks hooks_{[] {}, [] {}};
    Inotify events_{Inotify::Purpose::guard};
    bool has_changes_ = false;                              // An event has reported some, and they are not told yet.
    std::set<std::pair<uint64_t, uint64_t>> passed_;        // devices and inodes
    std::map<uint64_t, std::unique_ptr<File>> files_;       // by handle
};

}  // namespace omx
