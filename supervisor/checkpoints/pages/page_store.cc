#include "supervisor/checkpoints/pages/page_store.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "loader/image/image_check.h"
#include "loader/os/local_files.h"
#include "loader/pages/shared_parts.h"
#include "supervisor/base/os/unnamed_file.h"
#include "supervisor/checkpoints/pages/secrecy.h"

namespace omx {
namespace {

off_t offset_of_slot(uint32_t slot) { return static_cast<off_t>((slot - uint64_t{1}) * kPage); }

}  // namespace

Result<UniqueFd> create_checkpoint_file(const std::string& directory) {
    if (!is_local_path(std::filesystem::absolute(directory)))
        return fail(fmt::format("no checkpoint can be stored in {}, which is on a file server", directory));
    auto file = create_without_name(directory);
    if (!file) return fail_errno(fmt::format("no checkpoint can be stored in {}", directory));
    return file;
}

uint64_t PageStore::committed_bytes() const { return committed_.size() * kPage; }
uint64_t PageStore::shared_bytes() const { return shared_pages_ * kPage; }
uint64_t PageStore::file_bytes() const { return uint64_t{slots_} * kPage; }

Status PageStore::reserve(uint64_t bytes, const MayGrow& may_grow) {
    constexpr uint64_t kLeastGrowthPages = 64, kMostGrowthPages = 4096;
    uint64_t pages = (bytes + kPage - 1) / kPage;
    if (pages <= free_.size()) return {};
    uint64_t more =
        std::max(pages - free_.size(), std::clamp<uint64_t>(slots_ / 8, kLeastGrowthPages, kMostGrowthPages));
    rlimit limit{};
    // Beyond this limit the supervisor would get SIGXFSZ.
    if (slots_ + more >= kLocked || getrlimit(RLIMIT_FSIZE, &limit) < 0 || (slots_ + more) * kPage > limit.rlim_cur)
        return fail("its checkpoint would exceed the limit of file size (ulimit -f)");
    OMX_TRY(may_grow(fd(), more * kPage));
    if (fallocate(fd(), 0, static_cast<off_t>(file_bytes()), static_cast<off_t>(more * kPage)) < 0 &&
        errno != EOPNOTSUPP) {
        int error = errno;
        std::ignore = ftruncate(fd(), static_cast<off_t>(file_bytes()));
        return fail_errno("its checkpoint cannot be stored", error);
    }
    std::vector<Slot> fresh(more);
    for (auto slot = fresh.rbegin(); slot != fresh.rend(); ++slot) *slot = ++slots_;
    free_.insert(free_.begin(), fresh.begin(), fresh.end());
    return {};
}

void PageStore::share(std::shared_ptr<FamilyStore> family, Ranges pages) {
    if (!family_) family_ = std::move(family);
    if (family_) to_share_ = std::move(pages);
}

void PageStore::start_from(const PageStore& relative) {
    family_ = relative.family_;
    relative.committed_.for_each([this](uint64_t address, Slot slot) {
        if (slot & kOfFamily) set_written(address, slot);
    });
    commit(false);
}

std::vector<PageDigest> PageStore::digests(AddressRange range) const {
    std::vector<PageDigest> all;
    for (auto address = range.start; address < range.end; address += kPage) {
        const auto* slot = committed_.find(address);
        all.push_back(slot && (*slot & kOfFamily) ? family_->digest_at(*slot & ~kOfFamily) : PageDigest());
    }
    return all;
}

void PageStore::set_written(uint64_t address, Slot slot) { release(std::exchange(written_[address], slot)); }

Status PageStore::write(uint64_t address, View pages, const MayGrow& may_grow) {
    Status written;
    auto shared = [&](AddressRange, uint64_t at, View part) {
        return (written = write_shared(at, part, may_grow)).has_value();
    };
    auto own = [&](uint64_t at, View part) { return (written = write_own(at, part, may_grow)).has_value(); };
    auto locked = [&](AddressRange, uint64_t at, View part) { return (written = write_locked(at, part)).has_value(); };
    auto unlocked = [&](uint64_t at, View part) { return fill_parts(to_share_, at, part, shared, own); };
    fill_parts(to_lock_, address, pages, locked, unlocked);
    return written;
}

Status PageStore::write_locked(uint64_t address, View pages) {
    for (size_t at = 0; at < pages.size(); at += kPage) {
        auto slot = OMX_VALUE(locked_.add(pages.subspan(at, kPage)));
        set_written(address + at, slot | kLocked);
    }
    return {};
}

Status PageStore::keep_in_memory(Ranges locked) {
    to_lock_ = std::move(locked);
    bool has_moved = false;
    std::array<std::byte, kPage> page{};
    for (auto [start, end] : to_lock_) {
        for (auto address = start; address < end; address += kPage) {
            const auto* place = committed_.find(address);
            if (!place || (*place & (kOfFamily | kLocked))) continue;
            OMX_TRY(read_slots(*place, page));
            auto slot = locked_.add(page);
            explicit_bzero(page.data(), page.size());
            if (!slot) return std::unexpected(slot.error());
            free_.push_back(std::exchange(committed_[address], *slot | kLocked));
            has_moved = true;
        }
    }
    if (!has_moved) return {};
    // Any free slot may hold an older version.
    std::ranges::sort(free_, std::greater());
    Ranges unused;
    for (auto slot = free_.rbegin(); slot != free_.rend(); ++slot) append(unused, {(*slot - 1) * kPage, *slot * kPage});
    for (auto [start, end] : unused)
        if (fallocate(fd(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(start),
                      static_cast<off_t>(end - start)) < 0)
            return std::unexpected(Error{"it has locked memory that its checkpoint holds", kKeepsSecrets});
    return {};
}

Status PageStore::read_slots(Slot first, std::span<std::byte> into) const {
    Slot flag = first & kOfFamily ? kOfFamily : first & kLocked;
    int file = flag == kOfFamily ? family_->pages_fd() : flag == kLocked ? locked_.fd() : fd();
    auto bytes = pread(file, into.data(), into.size(), offset_of_slot(first & ~flag));
    if (bytes != std::ssize(into)) return fail_errno("its checkpoint cannot be read", bytes < 0 ? errno : EIO);
    return {};
}

Status PageStore::write_shared(uint64_t address, View pages, const MayGrow& may_grow) {
    Ranges refused;
    uint64_t offset = 0;
    for (auto slot : family_->add(pages, may_grow)) {
        slot ? set_written(address + offset, slot | kOfFamily) : append(refused, {offset, offset + kPage});
        offset += kPage;
    }
    for (auto [from, to] : refused) OMX_TRY(write_own(address + from, pages.subspan(from, to - from), may_grow));
    return {};
}

Status PageStore::write_own(uint64_t address, View pages, const MayGrow& may_grow) {
    OMX_TRY(reserve(pages.size(), may_grow));
    while (pages.size() >= kPage) {
        Slot first = free_.back();
        size_t count = 1;
        while (count < pages.size() / kPage && free_[free_.size() - 1 - count] == first + count) count++;
        auto bytes = pwrite(fd(), pages.data(), count * kPage, offset_of_slot(first));
        if (std::cmp_not_equal(bytes, count * kPage))
            return fail_errno("its checkpoint cannot be stored", bytes < 0 ? errno : ENOSPC);
        free_.resize(free_.size() - count);
        for (Slot slot = first; slot < first + count; slot++, address += kPage) set_written(address, slot);
        pages = pages.subspan(count * kPage);
    }
    return {};
}

bool PageStore::drop(AddressRange range) {
    dropped_.push_back(range);
    return dropped_.size() <= committed_.size();
}

void PageStore::release(Slot slot) {
    if (!slot || (slot & kOfFamily)) return;
    if (slot & kLocked) return locked_.release(slot & ~kLocked);
    free_.push_back(slot);
}

void PageStore::release_all(Index& index) {
    std::exchange(index, {}).for_each([this](uint64_t, Slot slot) { release(slot); });
}

void PageStore::commit(bool keeps_others) {
    if (!keeps_others) release_all(committed_);
    for (auto range : dropped_) committed_.erase(range, [this](Slot slot) { release(slot); });
    std::exchange(written_, {}).for_each([this](uint64_t at, Slot slot) {
        release(std::exchange(committed_[at], slot));
    });
    shared_pages_ = 0;
    if (family_) committed_.for_each([this](uint64_t, Slot slot) { shared_pages_ += slot / kOfFamily; });
    abort();
    if (family_) shrink_file();
}

// Room may have been reserved for pages that have gone to the family's store.
void PageStore::shrink_file() {
    auto unused = free_.begin();
    while (unused != free_.end() && *unused == slots_) ++unused, slots_--;
    free_.erase(free_.begin(), unused);
    std::ignore = ftruncate(fd(), static_cast<off_t>(file_bytes()));
}

void PageStore::abort() {
    release_all(written_);
    dropped_.clear();
    to_share_.clear();
    to_lock_.clear();
    if (!shared_pages_) family_.reset();
    if (!std::ranges::is_sorted(free_, std::greater())) std::ranges::sort(free_, std::greater());
}

Result<std::optional<PageStore::Run>> PageStore::read(uint64_t from) {
    constexpr uint64_t kMostPages = 64;
    auto address = committed_.first_from(from);
    if (!address) return std::nullopt;
    Slot first = committed_[*address];
    uint64_t count = 1;
    for (; count < kMostPages; count++)
        if (const auto* slot = committed_.find(*address + count * kPage); !slot || *slot != first + count) break;
    buffer_.resize(count * kPage);
    OMX_TRY(read_slots(first, buffer_));
    return Run{*address, buffer_};
}

}  // namespace omx
