#include "supervisor/checkpoints/families/family_store.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>

#include "loader/image/image_check.h"

namespace omx {

// It is followed by the digest of each slot, and by a hash table of slots that is at most half full. An entry is set
// only when its page has been written, so readers need no lock, and a writer may die at any moment.
struct FamilyStore::Index {
    uint64_t lineage = 0, pages_inode = 0;
    DigestSeed seed{};
    Slot capacity = 0, count = 0;

    [[nodiscard]] size_t bytes() const { return sizeof *this + capacity * (sizeof(PageDigest) + 2 * sizeof(Slot)); }
    std::span<PageDigest> digests() { return {reinterpret_cast<PageDigest*>(this + 1), capacity}; }
    std::span<Slot> table() { return {reinterpret_cast<Slot*>(digests().data() + capacity), size_t{2} * capacity}; }
};

namespace {

uint64_t inode_of(int file) {
    struct stat facts{};
    return fstat(file, &facts) == 0 ? facts.st_ino : 0;
}

bool set_lock(int file, short type) {
    struct flock whole{.l_type = type};
    return fcntl(file, F_SETLK, &whole) == 0;
}

}  // namespace

// The spare capacity is for what the parent changes between its forks.
Result<FamilyStore> FamilyStore::create(UniqueFd empty_file, uint64_t lineage, uint64_t shared_bytes) {
    auto capacity = static_cast<Slot>(std::clamp<uint64_t>(shared_bytes / kPage * 2, 1, kMostPages));
    if (rlimit limit{}; getrlimit(RLIMIT_FSIZE, &limit) < 0 || capacity * kPage > limit.rlim_cur)
        return fail("its checkpoint would exceed the limit of file size (ulimit -f)");
    Index index{lineage, inode_of(empty_file.get()), new_digest_seed(), capacity};
    FamilyStore store(std::move(empty_file), UniqueFd(memfd_create("omxsup-family", MFD_CLOEXEC)));
    if (fallocate(store.index_fd(), 0, 0, static_cast<off_t>(index.bytes())) < 0 ||
        pwrite(store.index_fd(), &index, sizeof index, 0) != sizeof index || !store.map_index())
        return fail_errno("the index of its family's pages");
    return store;
}

bool FamilyStore::map_index() {
    Index head;
    if (pread(index_fd(), &head, sizeof head, 0) != sizeof head || head.pages_inode != inode_of(pages_fd()))
        return false;
    void* memory = mmap(nullptr, head.bytes(), PROT_READ | PROT_WRITE, MAP_SHARED, index_fd(), 0);
    if (memory == MAP_FAILED) return false;
    index_.reset(static_cast<Index*>(memory), [](Index* index) { munmap(index, index->bytes()); });
    return true;
}

uint64_t FamilyStore::lineage() const { return index_ ? index_->lineage : 0; }
DigestSeed FamilyStore::seed() const { return index_->seed; }
PageDigest FamilyStore::digest_at(Slot slot) const { return index_->digests()[slot - 1]; }

bool FamilyStore::has_room_for(uint64_t shared_bytes) const {
    return index_ && std::atomic_ref(index_->count) < index_->capacity && shared_bytes / kPage <= index_->capacity;
}

// It holds the page's slot, or is the free entry where that belongs.
FamilyStore::Slot& FamilyStore::entry_for(const PageDigest& digest) const {
    auto table = index_->table();
    for (size_t at = digest[0] % table.size();; at = (at + 1) % table.size())
        if (Slot slot = std::atomic_ref(table[at]); !slot || digest_at(slot) == digest) return table[at];
}

// Another supervisor holds the lock for one write. If it has been stopped there, this one waits only once.
bool FamilyStore::lock() {
    constexpr int kTries = 1000, kPauseUs = 100;
    for (int tries = is_lock_stuck_ ? 1 : kTries; !set_lock(index_fd(), F_WRLCK); usleep(kPauseUs))
        if (--tries == 0) return is_lock_stuck_ = true, false;
    is_lock_stuck_ = false;
    return true;
}

void FamilyStore::append(View pages, std::span<const PageDigest> digests, std::span<Slot> slots,
                         const MayGrow& may_grow) {
    Slot first = index_->count, count = std::min(static_cast<Slot>(slots.size()), index_->capacity - first);
    uint64_t bytes = count * kPage;
    if (!count || !may_grow(pages_fd(), bytes) ||
        std::cmp_not_equal(pwrite(pages_fd(), pages.data(), bytes, static_cast<off_t>(first * kPage)), bytes))
        return;
    added_bytes_ += bytes;
    std::atomic_ref(index_->count).store(first + count);
    for (Slot i = 0; i < count; i++) {
        index_->digests()[first + i] = digests[i];
        std::atomic_ref(entry_for(digests[i])).store(slots[i] = first + i + 1);
    }
}

std::vector<FamilyStore::Slot> FamilyStore::add(View pages, const MayGrow& may_grow) {
    std::vector<Slot> slots(pages.size() / kPage);
    if (!index_) return slots;
    auto digests = PageDigests(index_->seed).digests_of(pages);
    auto find_all = [&] {
        for (size_t i = 0; i < slots.size(); i++) {
            // A free entry may have been given to another page meanwhile.
            Slot slot = std::atomic_ref(entry_for(digests[i]));
            slots[i] = slot && digest_at(slot) == digests[i] ? slot : 0;
        }
        return std::ranges::count(slots, 0) == 0;
    };
    if (find_all() || !has_room_for(0) || !lock()) return slots;
    find_all();
    for (size_t from = 0, to = 0; from < slots.size(); from = to + 1) {
        for (to = from; to < slots.size() && !slots[to];) to++;
        append(pages.subspan(from * kPage), std::span(digests).subspan(from), std::span(slots).subspan(from, to - from),
               may_grow);
    }
    set_lock(index_fd(), F_UNLCK);
    return slots;
}

}  // namespace omx
