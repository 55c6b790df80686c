// Files that guests have mapped shared while they are away, home's half: the real file, mapped here as well, and its
// twin. What the node's guests have changed is stored into it before anything that they have said later is done; what
// anybody has changed here is told ahead of every answer. The descriptor is a copy of the guest's own, as a mapping of
// its own would hold it: locks, the right to write, the life of a file without a name are as natively.
#pragma once
#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <optional>

#include "protocol/transport/link.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/process/segments.h"

namespace omx {

class SharedFiles {
public:
    struct File {
        uint64_t handle = 0, device = 0, inode = 0;
        UniqueFd fd;
        int segment = -1;                        // it is no file, but System V shared memory of this number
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
        bool opened = false;                     // by somebody, who may map it, since it was looked at
        bool over = false;                       // who has it mapped has been told to come home
        std::vector<uint64_t> changed_in;        // for each byte: the frame in which home last told of it
        size_t mapped_bytes() const { return large_bytes ? large_bytes : kMaxSharedBytes; }
        ~File();
    };

    // `is_away` says of a process that what it has mapped here is only left over.
    explicit SharedFiles(std::function<bool(HomePid)> is_away) : is_away_(std::move(is_away)) {}

    // `file` is a guest's own descriptor, with which it has just mapped `file` shared, or the file of such a mapping of
    // those who are `leaving`. An error says why it can't be shared with a node. `next_handle` is used up if the file is
    // a new one.
    Result<File*> share(UniqueFd file, uint64_t& next_handle, Features, const std::vector<HomePid>& leaving = {});
    static bool may_write(int fd);
    // Of a file system where stores into a mapping and write() meet in one page cache, and nobody on another machine has
    // the file, too.
    static bool one_page_cache(int fd);
    // The same for a segment that a deputy has just attached. `space`: where its number counts.
    File& segment(int id, uint64_t space, uint64_t bytes, bool writable, uint64_t& next_handle);
    bool has_room_for(uint64_t bytes) const;
    Segments& segments() { return segments_; }
    const Segments& segments() const { return segments_; }
    bool has_segments() const;
    bool has_large() const;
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
    // Who has it mapped on the node must come home.
    static void end(File&, Link&, const std::string& reason);
    // msync of a file, or (0) of all. A result of the kernel's.
    int64_t sync(uint64_t handle, int flags) const;

    // What happens to these files here while no answer is due: readable when one has been changed or opened (inotify).
    // -1: nothing to watch yet, or the kernel has no more of these.
    int events() const { return events_.get(); }
    // True: somebody has opened one. Once he has had the time to map it: look_at_opened.
    bool on_events(Link&);
    void look_at_opened(Link&);

    bool empty() const { return files_.empty(); }
    // There is no node any more.
    void forget_all();
    File* find(uint64_t handle);
    File* find(uint64_t device, uint64_t inode);

private:
    void watch(File&);
    void forget(const File&);
    bool may_have_changed();
    void tell(Link&, bool files_too);
    static bool file_has_changed(File&, Link&, Bytes& now);
    bool store(File&, const Change&);
    std::function<bool(HomePid)> is_away_;
    UniqueFd events_;
    std::chrono::steady_clock::time_point looked_at_;
    Segments segments_;
    std::map<uint64_t, std::unique_ptr<File>> files_;       // by handle
};

}  // namespace omx
