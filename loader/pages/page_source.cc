#include "loader/pages/page_source.h"
#include "loader/image/image_check.h"
#include "loader/pages/page_digests.h"
#include "loader/os/page_scan.h"
#include "loader/procfs/proc_files.h"
#include <algorithm>
#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

namespace omx {
namespace {

constexpr size_t kWords = 4096;                 // of the page map at a time: 16 MiB of address space

bool all_zero(View page) {
    return page.front() == std::byte{0} && std::memcmp(page.data(), page.data() + 1, page.size() - 1) == 0;
}

// Thousands of small mappings lie side by side, and each range costs a look into the page tables.
std::vector<PageRange> joined(const std::vector<PageRange>& ranges) {
    std::vector<PageRange> out;
    for (auto& r : ranges) {
        bool goes_on = !out.empty() && out.back().end == r.start && out.back().everything == r.everything &&
                       out.back().of_file == r.of_file && out.back().written_only == r.written_only && out.back().there == r.there;
        if (goes_on) out.back().end = r.end;
        else out.push_back(r);
    }
    return out;
}

// Of at most kWords pages from `range`'s start on, which moves behind them: those of whose words `counts` says so.
Status read_words(int pagemap, AddressRange& range, bool (*counts)(uint64_t), std::vector<AddressRange>& found) {
    std::vector<uint64_t> words(std::min<size_t>((range.end - range.start) / kPage, kWords));
    auto bytes = words.size() * sizeof(uint64_t);
    auto got = ::pread(pagemap, words.data(), bytes, static_cast<off_t>(range.start / kPage * sizeof(uint64_t)));
    if (got != static_cast<ssize_t>(bytes)) return fail_errno("page map", got < 0 ? errno : EIO);
    for (auto word : words) {
        auto page = std::exchange(range.start, range.start + kPage);
        if (!counts(word)) continue;
        if (found.empty() || found.back().end != page) found.push_back({page, page});
        found.back().end = range.start;
    }
    return {};
}

bool is_there(uint64_t word) {
    constexpr uint64_t present = 1ull << 63, swapped = 1ull << 62;
    return word & (present | swapped);
}

}  // namespace

Result<std::vector<AddressRange>> pages_in(int pagemap, AddressRange range, bool may_scan) {
    std::vector<AddressRange> found;
    PageScan scan{.start = range.start, .end = range.end, .any_of = PageScan::kPresent | PageScan::kSwapped};
    if (may_scan && scan.all(pagemap, found)) return found;
    for (found.clear(); range.start < range.end;) OMX_TRY(read_words(pagemap, range, is_there, found));
    return found;
}

std::vector<AddressRange> guards_of(const ProcDir& process) {
    std::vector<AddressRange> guards;
    auto pagemap = process.open_file("pagemap", O_RDONLY);
    ScannedRegion found[PageScan::kRegions];
    for (uint64_t at = 0; pagemap && at < kUserEnd;) {
        PageScan scan{.start = at, .end = kUserEnd, .any_of = PageScan::kGuard};
        int count = scan.next(pagemap->get(), found);
        if (count < 0) break;
        for (auto& r : std::span(found).first(static_cast<size_t>(count))) guards.push_back({r.start, r.end});
        at = scan.walked_to;
    }
    return guards;
}

bool is_own_page(uint64_t word) {
    constexpr uint64_t file_or_shared = 1ull << 61;
    return is_there(word) && !(word & file_or_shared);
}

void PageSource::Run::trim() {
    while (!bytes.empty() && all_zero(bytes.first(kPage))) bytes = bytes.subspan(kPage), address += kPage;
    while (!bytes.empty() && all_zero(bytes.last(kPage))) bytes = bytes.first(bytes.size() - kPage);
}

Result<PageSource> PageSource::open(HomeTid tid, std::vector<PageRange> ranges) {
    auto process = ProcDir::open(HomePid(tid.value));
    if (!process) return std::unexpected(process.error());
    auto memory = process->open_file("mem", O_RDONLY);
    if (!memory) return std::unexpected(memory.error());
    auto pagemap = process->open_file("pagemap", O_RDONLY);
    if (!pagemap) return std::unexpected(pagemap.error());
    return PageSource(tid, std::move(*memory), std::move(*pagemap), joined(ranges));
}

// Finds pages from at_ on, perhaps none, and moves on behind what it has looked at.
Status PageSource::look_ahead() {
    auto& range = ranges_[range_];
    at_ = std::max(at_, range.start);
    found_.clear(), next_found_ = 0;
    everything_ = range.everything, of_file_ = range.of_file, there_ = range.there;
    if (range.everything) {
        found_.push_back({std::exchange(at_, range.end), range.end});
    } else {
        auto scanned = can_scan_ ? scan() : Result<bool>(false);
        if (!scanned) return std::unexpected(scanned.error());
        if (AddressRange rest{at_, range.end}; !*scanned) {
            OMX_TRY(read_words(pagemap_.get(), rest, is_own_page, found_));
            at_ = rest.start;
        }
    }
    if (at_ >= range.end) range_++, at_ = 0;
    return {};
}

// False: this kernel can't.
Result<bool> PageSource::scan() {
    auto& range = ranges_[range_];
    ScannedRegion found[PageScan::kRegions];
    PageScan scan{.start = at_, .end = range.end, .any_of = PageScan::kPresent | PageScan::kSwapped};
    if (range.written_only) scan.all_of = PageScan::kWritten;
    else scan.kinds_inverted = scan.all_of = PageScan::kOfFile | (range.of_file ? 0 : PageScan::kZeroPage);
    int count = scan.next(pagemap_.get(), found);
    if (count < 0 && (errno == ENOTTY || errno == EINVAL)) return can_scan_ = false;
    if (count < 0) return fail_errno("page map");
    for (auto& r : std::span(found).first(static_cast<size_t>(count))) found_.push_back({r.start, r.end});
    at_ = scan.walked_to;
    return true;
}

// None of these pages is shared with another process since a fork.
bool PageSource::has_alone(uint64_t address, size_t bytes) const {
    constexpr uint64_t alone = 1ull << 56;
    std::vector<uint64_t> words((bytes + kPage - 1) / kPage);
    auto size = words.size() * sizeof(uint64_t);
    return ::pread(pagemap_.get(), words.data(), size, static_cast<off_t>(address / kPage * sizeof(uint64_t))) == static_cast<ssize_t>(size) &&
           std::ranges::all_of(words, [](uint64_t word) { return word & alone; });
}

// In one go: each read costs as much again as a page or two. process_vm_readv copies once and a file of /proc twice; but the
// former gives who shares a page a copy of his own first.
Result<size_t> PageSource::read(uint64_t address, size_t bytes) {
    if (buffer_.size() * kPage < bytes) buffer_.resize((bytes + kPage - 1) / kPage);
    iovec into{buffer_.data(), bytes}, from{reinterpret_cast<void*>(address), bytes};
    bool all = has_alone(address, bytes) &&
               process_vm_readv(tid_.value, &into, 1, &from, 1, 0) == static_cast<ssize_t>(bytes);
    if (all) return bytes;
    auto got = ::pread(memory_.get(), into.iov_base, bytes, static_cast<off_t>(address));
    if (got < 0 && errno == EIO && skips_vanished_) return 0;
    // Behind the end of a file that is shared: nobody can have used it.
    if (got < 0 && errno == EIO && everything_) got = 0;
    if (got < 0 || (got < static_cast<ssize_t>(kPage) && !everything_))
        return fail_errno(fmt::format("memory at {:x}", address), got < 0 ? errno : EIO);
    return static_cast<size_t>(got) / kPage * kPage;
}

// Of what has been read. The page behind it has been compared, too.
PageSource::Run PageSource::next_news() {
    Run news;
    for (auto& [at, rest] = to_compare_; !rest.empty();) {
        Run page{std::exchange(at, at + kPage), std::exchange(rest, rest.subspan(kPage)).first(kPage)};
        if (!there_->is_news(page.address, page.bytes)) {
            if (!news.bytes.empty()) break;
        } else {
            news = news.bytes.empty() ? page : Run{news.address, View(news.bytes.data(), news.bytes.size() + kPage)};
        }
    }
    return news;
}

Result<std::optional<PageSource::Run>> PageSource::next(size_t most_bytes) {
    constexpr size_t kComparedAtOnce = 1 << 20;    // a fifth of a millisecond: others want to be served, too
    for (size_t compared = 0;;) {
        if (auto news = next_news(); !news.bytes.empty() || compared >= kComparedAtOnce) return news;
        if (next_found_ == found_.size()) {
            if (range_ == ranges_.size() && final_check_) OMX_TRY(final_check_());
            if (range_ == ranges_.size()) return std::nullopt;
            OMX_TRY(look_ahead());
            continue;
        }
        auto& pages = found_[next_found_];
        auto got = read(pages.start, std::min(pages.end - pages.start, most_bytes));
        if (!got) return std::unexpected(got.error());
        Run run{pages.start, std::as_bytes(std::span(buffer_)).first(*got)};
        pages.start += std::max<uint64_t>(*got, kPage);
        if (pages.start >= pages.end) next_found_++;
        if (shown_to_) shown_to_(run);
        if (there_) compared += run.bytes.size(), to_compare_ = std::exchange(run, {});
        if (!of_file_) run.trim();
        if (!run.bytes.empty()) return run;
    }
}

}  // namespace omx
