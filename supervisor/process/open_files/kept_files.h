// The files that processes of the job have mapped on a node, kept open at home: a process that comes home maps them
// again, whatever has become of their names. Natively a mapping keeps its file alive just so.
//
// Only the node's kernel hears of munmap. So the node is told which of these files have been removed, and reports ahead
// of any call when no guest maps such a file any more. It is also asked what a process still maps: when that has mapped
// many more, and for guests that make no calls, while a big file has been removed or a watched one has changed.
#pragma once
#include "loader/os/local_files.h"
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "loader/dump/capture.h"
#include "protocol/wire/frames.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/process/open_files/modification_watch.h"
#include "supervisor/process/open_files/watched_copy.h"

namespace omx {

class MigrationRegistry;

class KeptFiles {
public:
    // `calls_of` tells how many calls a process has made.
    explicit KeptFiles(std::function<uint64_t(HomePid)> calls_of = [](HomePid) { return 0; }) : calls_of_(std::move(calls_of)) {}

    void join(MigrationRegistry&);
    // `on_change` has to lead to follow_modifications.
    void run_in(Loop& loop, Loop::Handler on_change) { modifications_.run_in(loop, std::move(on_change)); }
    // Checks the private mappings of the files that have been written to from now on.
    void follow_modifications();
    // `fd` is open on the file of that key. Without effect if it can't be opened once more for reading: an open file
    // of the process's own must not live longer than natively (its locks, its right to write).
    // Returns our own open file, which can be read without changing the file's access time.
    std::weak_ptr<UniqueFd> keep(HomePid, const FileKey&, int fd);
    // Likewise by a descriptor that is ours already.
    void keep(HomePid, const FileKey&, std::shared_ptr<UniqueFd>);
    // … and it is mapped shared, as a copy, which is checked before every frame (supervisor/files/mappings/copy_guard.h). `readable`
    // is open on it. False if the file is not kept.
    bool watch(WatchedCopy::Grant, const FileKey&, int readable);
    // The file has a writer, so its private mappings are checked too. `fd` is open on it. A served file shows no
    // change in time, so with an O_PATH descriptor they are stale at once.
    void watch_private_mappings(int fd);
    // A served file raises no event that we could watch, so the attributes that the kernel has cached are checked.
    void watch_served(HomePid, int path);
    // If the file of this descriptor is kept and has no name, take_removed will return it.
    void check_removal(int fd);
    std::set<FileId> take_removed() { return std::exchange(removed_, {}); }
    // No guest maps it, except perhaps by a handle that `is_on_its_way`.
    void forget_unmapped(FileId, const std::function<bool(uint64_t)>& is_on_its_way);
    std::vector<WatchedCopy>& copies() { return copies_; }
    bool has_copy(uint64_t device, uint64_t inode) const;
    void outdate_copies_of(int fd);
    // For a move to another node. False if a copy of the process is stale, or could not be watched all the way.
    bool may_pass_copies_on(HomePid);
    enum class Watch : uint8_t { none, written, shared };
    Watch watch_of(HomePid, const FileKey&);
    // A node maps a file privately if it fetches it in pieces, even where the program has mapped it shared.
    void restore_sharing(Image&) const;
    bool is_watched(HomePid pid, const FileKey& key) const { return find(pid, key) >= 0 && files_of(pid).at(identity(key)).watched; }
    void inherit(HomePid parent, HomePid child);
    void forget(HomePid);
    std::vector<int> of(HomePid) const;        // all of its
    // -1: not kept.
    int find(HomePid, const FileKey&) const;
    // The same, which stays open for as long as the result lives. Null: not kept.
    std::shared_ptr<UniqueFd> share(HomePid, const FileKey&) const;
    // What the kernel calls it now, as in /proc/PID/maps. Empty: not kept.
    std::string path_of(HomePid, uint64_t device, uint64_t inode) const;

    bool has_many_new(HomePid) const;          // since the node was asked last
    bool has_removed(HomePid) const;
    bool has_changed(HomePid);                 // one that is watched
    void ask(HomePid, uint64_t question);
    // The answer to that one. `is_on_its_way`: by handle, what the node is still about to map. Gives who has a stale copy
    // mapped.
    std::optional<HomePid> sweep(uint64_t question, std::span<const MapsEntry>, const std::function<bool(uint64_t)>& is_on_its_way);

private:
    using Identity = std::tuple<FileId, int64_t, int64_t, uint64_t>;
    static Identity identity(const FileKey& k) { return {{k.device, k.inode}, k.mtime_ns, k.ctime_ns, k.bytes}; }
    struct File {
        std::shared_ptr<UniqueFd> fd;
        uint64_t handle = 0;
        bool missed = false;                   // in the last answer: its thread may not have had its turn yet
        bool watched = false;
    };
    using Files = std::map<Identity, File>;
    struct OfProcess {
        std::shared_ptr<Files> files = std::make_shared<Files>();      // a forked child's are its parent's until either changes them
        size_t were_mapped = 0, new_ones = 0;
        uint64_t question = 0;
        Files& own();
    };
    void watch_for_modifications(const FileKey&, int fd, int kept);
    void watch_versions_of(FileId);
    void watch_removal(HomePid, int fd);
    bool is_stale(const Files::value_type&);
    WatchedCopy* copy_of(const Identity&);
    const Files& files_of(HomePid) const;
    void forget_closed();

    std::unordered_map<HomePid, OfProcess> of_;
    std::map<FileId, std::weak_ptr<UniqueFd>> open_;
    std::set<FileId> removed_;                 // The node has yet to be told of these.
    std::vector<WatchedCopy> copies_;
    ModificationWatch modifications_;
    std::function<uint64_t(HomePid)> calls_of_;
};

}  // namespace omx
