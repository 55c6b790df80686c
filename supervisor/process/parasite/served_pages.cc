#include "supervisor/process/parasite/served_pages.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "protocol/syscalls/marshal.h"
#include "supervisor/base/slow_io/served_file.h"

namespace omx {
namespace {

constexpr size_t kEnoughOperations = 800;

SlotOp copying_pages(uint64_t address, size_t bytes) {
    const uint64_t start = address / kPage * kPage;
    return op(SYS_madvise, {start, address + bytes - start, MADV_POPULATE_WRITE});
}

// Notes where it would be written.
class ReplyTargets : public GuestMemory {
public:
    explicit ReplyTargets(const ServedPages& served) : served_(served) {}
    size_t read(GuestAddr, std::span<std::byte> out) override { return out.size(); }
    size_t writable(GuestAddr, size_t bytes) override { return bytes; }
    size_t write(GuestAddr to, View in) override {
        // A reply may have hundreds of pieces in one page.
        const std::pair pages{to.value / kPage, (to.value + in.size() - 1) / kPage};
        const bool is_new = std::exchange(last_pages_, pages) != pages;
        if (is_new && served_.touches(to.value, in.size()) && ops.size() < kEnoughOperations)
            ops.push_back(copying_pages(to.value, in.size()));
        return in.size();
    }
    std::vector<SlotOp> ops;

private:
    const ServedPages& served_;
    std::pair<uint64_t, uint64_t> last_pages_;
};

}  // namespace

std::vector<Region>::const_iterator ServedPages::first_behind(uint64_t address) const {
    return std::ranges::upper_bound(regions_, address, {}, &Region::end);
}

bool ServedPages::awaits_servers(std::span<const int> files, std::function<void()> go_on) {
    if (has_answers_) return !*has_answers_;
    has_answers_ = std::make_shared<bool>(false);
    *has_answers_ = !ServedFile::probe(files, [wanted = std::weak_ptr(has_answers_), go_on = std::move(go_on)] {
        if (auto has_answers = wanted.lock()) *has_answers = true, go_on();
    });
    return !*has_answers_;
}

void ServedPages::add_region(const Region& region) { regions_.insert(first_behind(region.start), region); }

bool ServedPages::touches(uint64_t address, size_t bytes) const {
    auto region = first_behind(address);
    return region != regions_.end() && region->start < address + bytes;
}

bool ServedPages::fill(uint64_t address, View data, const Write& write) {
    constexpr uint64_t kRunBytes = 64 * kPage;
    while (!data.empty()) {
        auto region = first_behind(address);
        bool is_served = region != regions_.end() && region->start <= address;
        uint64_t end = is_served                  ? std::min(region->end, address + kRunBytes)
                       : region == regions_.end() ? ~uint64_t{0}
                                                  : region->start;
        auto piece = data.first(std::min<uint64_t>(data.size(), end - address));
        if (is_served)
            runs_.push_back({address, Bytes(piece.begin(), piece.end())});
        else if (!write(address, piece))
            return false;
        address += piece.size();
        data = data.subspan(piece.size());
    }
    return true;
}

Result<std::vector<SlotOp>> ServedPages::next_operations(const Write& write) {
    for (; touched_ > 0; touched_--, runs_.pop_front())
        if (!write(runs_.front().address, runs_.front().data)) return fail("its memory can't be written");
    std::vector<SlotOp> ops;
    for (; touched_ < runs_.size() && ops.size() < kEnoughOperations; touched_++) {
        const auto& [address, data] = runs_[touched_];
        const auto& region = *first_behind(address);
        bool is_writable = region.prot & PROT_WRITE;
        // The whole region, so that the kernel does not split it.
        auto protect = [&](uint64_t how) {
            ops.push_back(op(SYS_mprotect, {region.start, region.end - region.start, how}));
        };
        if (!is_writable) protect(PROT_READ | PROT_WRITE);
        ops.push_back(copying_pages(address, data.size()));
        if (!is_writable) protect(region.prot);
    }
    return ops;
}

std::vector<SlotOp> ServedPages::operations_for_reply(HomeTid tid, View reply, uint32_t nr) {
    ReplyTargets targets(*this);
    if (!regions_.empty() && have_replies_.insert(tid).second) std::ignore = apply_reply(reply, nr, {}, targets);
    return targets.ops;
}

}  // namespace omx
