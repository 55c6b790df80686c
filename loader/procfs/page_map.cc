#include "loader/procfs/page_map.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <array>
#include <utility>

#include "loader/image/image_check.h"

namespace omx {
namespace {

constexpr uint64_t kPagePresent = 1ULL << 63, kPageSwapped = 1ULL << 62, kPageOfFile = 1ULL << 61,
                   kPageExclusive = 1ULL << 56;

// The kernel's pm_scan_arg and page_region.
struct ScanRequest {
    uint64_t size = sizeof(ScanRequest), flags = 0, start = 0, end = 0, walked_to = 0, regions = 0, region_count = 0;
    uint64_t most_pages = 0, kinds_inverted = 0, all_of = 0, any_of = 0, kinds_told = 0;
};
struct ScannedRegion {
    uint64_t start, end, kinds;
};

bool is_existing_page(uint64_t word) { return word & (kPagePresent | kPageSwapped); }

Status read_page_words(int file, uint64_t address, std::span<uint64_t> words) {
    auto bytes = pread(file, words.data(), words.size_bytes(), static_cast<off_t>(address / kPage * sizeof(uint64_t)));
    if (std::cmp_not_equal(bytes, words.size_bytes())) return fail_errno("page map", bytes < 0 ? errno : EIO);
    return {};
}

}  // namespace

bool is_own_page(uint64_t word) { return is_existing_page(word) && !(word & kPageOfFile); }

bool is_shared_page(uint64_t word) { return (word & (kPagePresent | kPageOfFile | kPageExclusive)) == kPagePresent; }

bool is_exclusive_page(uint64_t word) { return word & kPageExclusive; }

PageMap::PageMap(HomeTid tid) : file_(open(fmt::format("/proc/{}/pagemap", tid.value).c_str(), O_RDONLY | O_CLOEXEC)) {}

Result<Ranges> PageMap::scan(const Ranges& within, const PageScan& query) const {
    std::array<ScannedRegion, 512> some{};
    ScanRequest request{.flags = query.flags,
                        .regions = reinterpret_cast<uint64_t>(some.data()),
                        .region_count = some.size(),
                        .kinds_inverted = query.none_of,
                        .all_of = query.all_of | query.none_of,
                        .any_of = query.any_of};
    Ranges found;
    for (auto range : within) {
        request.end = range.end;
        for (request.start = range.start; request.start < range.end; request.start = request.walked_to) {
            int count = ioctl(file_.get(), _IOWR('f', 16, ScanRequest), &request);
            if (count < 0) return fail_errno("page map");
            for (const auto& region : std::span(some).first(static_cast<size_t>(count)))
                append(found, {region.start, region.end});
        }
    }
    return found;
}

Result<Ranges> PageMap::select(const Ranges& within, bool (*counts)(uint64_t)) const {
    constexpr uint64_t kWordsPerRead = 4096;
    Ranges found;
    std::vector<uint64_t> words;
    for (auto [at, end] : within) {
        while (at + kPage <= end) {
            words.resize(std::min(kWordsPerRead, (end - at) / kPage));
            OMX_TRY(read_page_words(file_.get(), at, words));
            for (auto word : words) {
                if (counts(word)) append(found, {at, at + kPage});
                at += kPage;
            }
        }
    }
    return found;
}

Result<Ranges> PageMap::existing(const Ranges& within) const {
    auto scanned = scan(within, {});
    return scanned ? scanned : select(within, is_existing_page);
}

std::optional<uint64_t> PageMap::word_at(uint64_t address) const {
    uint64_t word = 0;
    return read_page_words(file_.get(), address, {&word, 1}) ? std::optional(word) : std::nullopt;
}

}  // namespace omx
