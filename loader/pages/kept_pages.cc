#include "loader/pages/kept_pages.h"
#include "loader/os/memory_left.h"
#include <algorithm>
#include <fstream>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

namespace omx {

using namespace std::chrono;

namespace {
constexpr uint64_t kHugePage = 2 << 20;
constexpr uint64_t kPiece = 124 << 10;             // stays in the CPU's own cache

bool is_limited(__rlimit_resource what) {
    rlimit limit{};
    return getrlimit(what, &limit) < 0 || limit.rlim_cur != RLIM_INFINITY;
}

// Where every mapping counts, used or not, this one might be missed: by others (proc_sys_vm(5)), or by ourselves.
bool can_spare(uint64_t bytes) {
    constexpr int kStrict = 2;
    int policy = 0;
    std::ifstream("/proc/sys/vm/overcommit_memory") >> policy;
    return policy != kStrict && !is_limited(RLIMIT_AS) && !is_limited(RLIMIT_DATA) && memory_left(HomePid(getpid())) / 2 >= bytes;
}
}  // namespace

void KeptPages::Unmap::operator()(std::byte* at) const { munmap(at, bytes); }

KeptPages::KeptPages(uint64_t most_bytes, int one_part_in) : one_part_in_(one_part_in) {
    size_t bytes = (most_bytes + kHugePage - 1) / kHugePage * kHugePage, mapped = bytes + kHugePage;
    if (!can_spare(bytes)) return;
    void* at = mmap(nullptr, mapped, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (at == MAP_FAILED) return;
    mapping_ = {static_cast<std::byte*>(at), Unmap{mapped}};
    room_ = {static_cast<std::byte*>(std::align(kHugePage, bytes, at, mapped)), bytes};
    madvise(room_.data(), bytes, MADV_HUGEPAGE);
}

// Whole huge pages only: advice on a part of one would split it.
void KeptPages::advise_behind(uint64_t& advised, uint64_t reached, int advice) {
    uint64_t until = reached / kHugePage * kHugePage;
    if (until > advised) madvise(room_.data() + advised, until - advised, advice);
    advised = until;
}

void KeptPages::add(uint64_t address, View pages) {
    constexpr milliseconds kAnyway{100};
    auto begun = steady_clock::now();
    if (pages.empty() || pages.size() > room_.size() - added_ || spent_ > (begun - since_) / one_part_in_ + kAnyway) return;
    std::memcpy(room_.data() + added_, pages.data(), pages.size());
    if (runs_.empty() || runs_.back().end != address) runs_.push_back({address, address});
    runs_.back().end += pages.size(), added_ += pages.size();
    advise_behind(freed_, added_, MADV_FREE);
    last_added_ = steady_clock::now(), spent_ += last_added_ - begun;
}

PageSource::Run KeptPages::take() {
    if (runs_.empty()) return {};
    auto& run = runs_.front();
    auto pages = room_.subspan(taken_, std::min(run.end - run.start, kPiece));
    copy_.assign(pages.begin(), pages.end());
    PageSource::Run taken{std::exchange(run.start, run.start + pages.size()), View(copy_)};
    if (run.start == run.end) runs_.pop_front();
    advise_behind(dropped_, taken_ += pages.size(), MADV_DONTNEED);
    taken.trim();
    return taken;
}

void PageKeeper::keep(HomePid pid, KeptPages pages) {
    if (pages.empty()) return;
    auto until = steady_clock::now() + std::max(least_, std::min<nanoseconds>(100 * pages.took(), hours(1)));
    kept_.insert_or_assign(pid, Kept{std::move(pages), until});
    drop_old();
}

KeptPages PageKeeper::take(HomePid pid) {
    auto its = kept_.extract(pid);
    return its ? std::move(its.mapped().pages) : KeptPages();
}

void PageKeeper::drop_old() {
    auto now = steady_clock::now();
    std::erase_if(kept_, [&](auto& its) { return its.second.until <= now; });
    auto next = std::ranges::min_element(kept_, {}, [](auto& its) { return its.second.until; });
    if (next != kept_.end() && !alarm_.ring_in(next->second.until - now)) kept_.clear();
}

}  // namespace omx
