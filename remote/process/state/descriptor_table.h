// The node's mirror of a guest's descriptor table at home. It may be incomplete, but what it has is certain.
#pragma once
#include <sys/types.h>

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "protocol/base/unique_fd.h"

namespace omx {

struct CachedFile;

// An open file description. Duplicates and the tables of forked children share it, as at home.
struct OpenFile {
    uint64_t serial = next_serial();
    mode_t type = 0;             // S_IFMT of its mode, or 0 if that is not known.
    bool closes_safely = false;  // A close neither fails nor blocks.
    bool is_plain = false, is_epoll = false;
    // Every descriptor of it is in a table of this worker. The worker has seen the open, or home has searched for
    // other holders, and the worker has seen every call since.
    bool is_confined = false;
    bool was_duplicated = false;
    bool is_pinned = false;         // Its reads come from a pinned file, so a delegation would be of no use.
    std::optional<int> flags;       // Only while it is confined, like the offset.
    std::optional<int64_t> offset;  // Of a directory, an index into its cached entries.
    std::shared_ptr<CachedFile> cached;
    std::shared_ptr<const UniqueFd> mappable;  // All of its content, if the node has that as a file.
    std::string path;                          // Of a directory. It holds while home counts `moves` moves.
    uint64_t moves = 0;

    // Somebody whom the worker does not see may use it from now on.
    void escape() { is_confined = false, flags.reset(), offset.reset(); }

private:
    static uint64_t next_serial();
};

struct Descriptor {
    std::shared_ptr<OpenFile> file;  // Null if only the number is known to be in use.
    std::optional<bool> closes_on_exec;
    bool is_installed = false;  // The node's kernel has the file's content at this number.
    std::chrono::steady_clock::time_point since = std::chrono::steady_clock::now();
};

class DescriptorTable {
public:
    // What the table was when a call that may change it left for home.
    struct Ticket {
        uint64_t changes = 0, replacements = 0;
        int known_below = 0;
    };

    Descriptor* find(int fd);
    OpenFile* file(int fd);
    // No other descriptor refers to its open file.
    bool is_sole(int fd);
    // All descriptors of its open file, if that is regular and read-only, and has none outside this table.
    std::vector<int> descriptors_of_input(int fd);
    [[nodiscard]] bool is_free(int fd) const { return fd >= 0 && fd < known_below_ && !used_.contains(fd); }
    // Lower numbers are free unless the table has them.
    [[nodiscard]] int known_below() const { return known_below_; }
    // The number that home's kernel will give out next, if that is known.
    [[nodiscard]] std::optional<int> lowest_free(int from = 0) const;
    // A bit for each of the first 64 numbers that is known to be free.
    [[nodiscard]] uint64_t lowest_free_bits() const;
    // The number that was put last.
    [[nodiscard]] int newest() const { return newest_; }

    void put(int fd, Descriptor);
    // Home has found no other descriptor of this regular file.
    void confine(int fd, int flags);
    void close(int fd);
    [[nodiscard]] std::chrono::steady_clock::time_point last_close() const { return last_close_; }
    // Whether `fd` and higher unknown numbers are free is no longer known.
    void doubt_from(int fd);
    // The descriptors in this range may or may not stay open.
    void forget(int first, int last);
    void forget_all() { forget(0, INT32_MAX); }
    // For a guest that is frozen to be dumped. Read-only files that no other table has stay confined, without what the
    // node has cached for them: either the guest goes on here, as after a checkpoint, or nobody here uses them again.
    void forget_all_but_inputs();
    void let_all_escape();

    // Call this before the table is adjusted for a forwarded call, and `resume` when its reply has come.
    [[nodiscard]] Ticket suspend();
    // Notes that the adjustments are complete.
    void seal(Ticket& ticket) const { ticket.changes = changes_, ticket.replacements = replacements_; }
    // False if a descriptor that the call has made may have been closed or shared meanwhile.
    [[nodiscard]] bool is_unreplaced_since(const Ticket& ticket) const { return ticket.replacements == replacements_; }
    // False if something else has changed the table meanwhile. Otherwise the free numbers are known again.
    bool resume(const Ticket&);
    // Home has given out `fd` as the lowest free number.
    void note_lowest(int fd);

    // After an exec. `open` has all descriptors below `limit`, and those that the table knows keep their open files.
    void reconcile(std::map<int, Descriptor> open, int limit);

    // Closing any descriptor of a file releases the process's POSIX locks on it, so home must see every close.
    void note_locks(bool may_hold) { may_hold_locks_ = may_hold; }
    [[nodiscard]] bool may_hold_locks() const { return may_hold_locks_; }

private:
    [[nodiscard]] int first_unused(int from) const;

    std::map<int, Descriptor> used_;
    int known_below_ = 0, newest_ = -1;
    std::chrono::steady_clock::time_point last_close_;
    uint64_t changes_ = 0, replacements_ = 0;
    bool may_hold_locks_ = true;
};

}  // namespace omx
