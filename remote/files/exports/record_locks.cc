#include "remote/files/exports/record_locks.h"
#include "loader/procfs/descriptor_info.h"

#include <sys/mman.h>

#include <algorithm>

namespace omx {

using namespace files;

namespace {

struct LockRange {
    int64_t first = 0, last = INT64_MAX;
    auto operator<=>(const LockRange&) const = default;
};
using LockRanges = std::vector<LockRange>;

struct HeldLocks {
    LockRanges read, write;
};

HeldLocks locks_of(int fd) {
    HeldLocks held;
    for (const auto& lock : DescriptorInfo(fd).locks())
        if (lock.kind == "OFDLCK") (lock.is_exclusive ? held.write : held.read).push_back({lock.first, lock.last});
    return held;
}

bool lock_all(int fd, int16_t type, const LockRanges& ranges) {
    return std::ranges::all_of(ranges, [&](const LockRange& each) {
        struct flock lock{type, SEEK_SET, each.first, each.last == INT64_MAX ? 0 : each.last - each.first + 1};
        return fcntl(fd, F_OFD_SETLK, &lock) == 0;
    });
}

LockRanges gaps_between(LockRanges ranges) {
    std::ranges::sort(ranges);
    LockRanges gaps;
    int64_t next = 0;
    for (auto [first, last] : ranges) {
        if (next < first) gaps.push_back({next, first - 1});
        if (last == INT64_MAX) return gaps;
        next = last + 1;
    }
    gaps.push_back({next});
    return gaps;
}

UniqueFd open_for_locks(int fd) {
    return UniqueFd(open(fmt::format("/proc/self/fd/{}", fd).c_str(), O_RDWR | O_NONBLOCK | O_CLOEXEC));
}

}  // namespace

// An OFD lock's owner ends with its open file. A process has unlocked everything at its close.
void RecordLocks::release(uint64_t handle) {
    std::erase_if(owners_, [&](auto& each) { return each.second.handle == handle; });
}

// The kernel does not name an OFD lock's holder. It is the one of ours to which that range is not locked so.
FileResponse RecordLocks::test(int file, const Key& key, struct flock range) {
    if (fcntl(file, F_OFD_GETLK, &range) < 0) return {errno};
    auto holds = [&](auto& each) {
        auto seen = range;
        seen.l_type = F_WRLCK, seen.l_pid = 0;
        return each.first.first == key.first && each.first != key &&
               fcntl(each.second.file.get(), F_OFD_GETLK, &seen) == 0 &&
               (seen.l_type == F_UNLCK || range.l_type == F_RDLCK);
    };
    auto holder = range.l_pid == -1 ? std::ranges::find_if(owners_, holds) : owners_.end();
    return {.values = {range.l_type, range.l_start, range.l_len, holder == owners_.end() ? 0 : holder->second.pid}};
}

FileResponse RecordLocks::serve(const ExportedFile& file, const FileRequest& request) {
    auto [name, type, start, length, pid] = request.values;
    struct flock range{.l_type = static_cast<int16_t>(type), .l_whence = SEEK_SET, .l_start = start, .l_len = length};
    Key key{file.id(), name};
    auto exclusive = exclusive_.find(key.first);
    int locked = exclusive == exclusive_.end() ? file.fd() : exclusive->second.shadow.get();
    auto owner = owners_.find(key);
    if (request.op == Op::test_lock)
        return test(owner == owners_.end() ? locked : owner->second.file.get(), key, range);
    if (owner == owners_.end()) {
        if (type == F_UNLCK) return {};
        // The owner may go on to lock for writing through another descriptor.
        auto own = file.in->rule.is_read_only && locked == file.fd() ? UniqueFd() : open_for_locks(locked);
        if (!own && locked == file.fd()) own = file.open_again();
        if (!own || owners_.size() >= kMaxOwners) return {ENOLCK};
        owner = owners_.emplace(key, Owner{std::move(own), request.target.handle, pid}).first;
    }
    if (fcntl(owner->second.file.get(), F_OFD_SETLK, &range) < 0) return {errno};
    if (type == F_UNLCK && start == 0 && length == 0) owners_.erase(owner);
    return {};
}

// No byte that an owner has locked is free at any moment. Its write locks stay as guards, and a new guard takes over
// its read locks before it becomes a write lock itself.
int RecordLocks::exclude_others(const ExportedFile& file) {
    struct Transfer {
        Owner* owner;
        HeldLocks held;
        UniqueFd on_shadow;
    };
    auto id = file.id();
    if (exclusive_.contains(id)) return 0;
    Exclusive exclusive{.shadow = UniqueFd(memfd_create("locks", MFD_CLOEXEC))};
    auto guard = open_for_locks(file.fd());
    if (!guard) guard.reset(fcntl(file.fd(), F_DUPFD_CLOEXEC, 0));  // Its mode may forbid another open.
    if (!guard || !exclusive.shadow) return ENOLCK;
    std::vector<Transfer> transfers;
    LockRanges written;
    for (auto at = owners_.lower_bound({id, INT64_MIN}); at != owners_.end() && at->first.first == id; ++at) {
        auto& [owner, held, on_shadow] = transfers.emplace_back(&at->second, locks_of(at->second.file.get()),
                                                                open_for_locks(exclusive.shadow.get()));
        if (!on_shadow || !lock_all(on_shadow.get(), F_RDLCK, held.read) ||
            !lock_all(on_shadow.get(), F_WRLCK, held.write))
            return ENOLCK;
        std::ranges::copy(held.write, std::back_inserter(written));
    }
    auto gaps = gaps_between(written);
    auto set_read_locks = [&](int16_t type) {
        for (const auto& each : transfers) lock_all(each.owner->file.get(), type, each.held.read);
    };
    bool has_all = lock_all(guard.get(), F_RDLCK, gaps);
    if (has_all) set_read_locks(F_UNLCK);
    if (!has_all || !lock_all(guard.get(), F_WRLCK, gaps)) {
        lock_all(guard.get(), F_RDLCK, gaps);
        set_read_locks(F_RDLCK);
        lock_all(guard.get(), F_UNLCK, gaps);
        return EBUSY;
    }
    exclusive.guards.push_back(std::move(guard));
    for (auto& each : transfers) exclusive.guards.push_back(std::exchange(each.owner->file, std::move(each.on_shadow)));
    exclusive_.emplace(id, std::move(exclusive));
    return 0;
}

}  // namespace omx
