#include "loader/pages/page_source.h"

#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

#include "loader/image/image_check.h"
#include "loader/procfs/proc_files.h"
#include "protocol/recorder/precondition.h"

namespace omx {
namespace {

bool is_all_zeroes(View page) {
    return page.front() == std::byte{0} && std::memcmp(page.data(), page.data() + 1, page.size() - 1) == 0;
}

PageSource::Run without_zeroes_at_ends(PageSource::Run run) {
    while (!run.bytes.empty() && is_all_zeroes(run.bytes.first(kPage)))
        run = {run.address + kPage, run.bytes.subspan(kPage)};
    while (!run.bytes.empty() && is_all_zeroes(run.bytes.last(kPage)))
        run.bytes = run.bytes.first(run.bytes.size() - kPage);
    return run;
}

bool are_read_alike(const PageRange& one, const PageRange& other) {
    return one.everything == other.everything && one.of_file == other.of_file &&
           one.written_only == other.written_only && one.there == other.there;
}

}  // namespace

std::vector<PageRange> take_parts(std::vector<PageRange>& ranges, const Ranges& wanted) {
    std::vector<PageRange> taken;
    for (const auto& range : std::exchange(ranges, {})) {
        auto inside = without(wanted, {}, {range.start, range.end});
        for (auto part : inside) taken.push_back(range.part(part));
        for (auto part : without({{range.start, range.end}}, inside)) ranges.push_back(range.part(part));
    }
    return taken;
}

Result<PageSource> PageSource::open(HomeTid tid, const std::vector<PageRange>& ranges) {
    auto process = OMX_VALUE(ProcDir::open(HomePid(tid.value)));
    PageSource source(tid, OMX_VALUE(process.open_file("mem", O_RDONLY)));
    // Thousands of small mappings lie side by side, and each range costs a look into the page tables.
    auto& joined = source.ranges_;
    for (const auto& range : ranges) {
        if (joined.empty() || joined.back().end != range.start || !are_read_alike(joined.back(), range))
            joined.push_back(range);
        joined.back().end = range.end;
    }
    return source;
}

void PageSource::leave_out(const Ranges& pages) {
    ranges_.erase(ranges_.begin(), ranges_.begin() + static_cast<ptrdiff_t>(std::exchange(next_range_, 0)));
    take_parts(ranges_, pages);
    auto left = without(Ranges(found_.begin(), found_.end()), pages);
    found_.assign(left.begin(), left.end());
}

Result<Ranges> PageSource::pages_of(const PageRange& range) const {
    Ranges whole{{range.start, range.end}};
    if (range.everything) return whole;
    if (range.written_only) return pages_.scan(whole, {.all_of = PageScan::kWritten});
    auto scanned = pages_.scan(whole, {.none_of = PageScan::kOfFile | (range.of_file ? 0 : PageScan::kZeroPage)});
    return scanned ? scanned : pages_.select(whole, is_own_page);
}

// process_vm_readv copies once, and a file of /proc twice. But the former first gives the process its own copy of each
// page that it shares since a fork.
Result<View> PageSource::read(uint64_t address, size_t bytes) {
    if (buffer_.size() * kPage < bytes) buffer_.resize((bytes + kPage - 1) / kPage);
    auto all = std::as_bytes(std::span(buffer_)).first(bytes);
    auto exclusive = pages_.select({{address, address + bytes}}, is_exclusive_page).value_or(Ranges());
    iovec into{buffer_.data(), bytes}, from{reinterpret_cast<void*>(address), bytes};
    if (bytes_of(exclusive) == bytes && process_vm_readv(tid_.value, &into, 1, &from, 1, 0) == std::ssize(all))
        return all;
    auto got = pread(memory_.get(), buffer_.data(), bytes, static_cast<off_t>(address));
    // Nobody can have used a page behind the end of a shared file.
    if (got < 0 && errno == EIO && (skips_vanished_ || range_.everything)) return View();
    if (got < 0 || (std::cmp_less(got, kPage) && !range_.everything))
        return fail_errno(fmt::format("memory at {:x}", address), got < 0 ? errno : EIO);
    return all.first(static_cast<size_t>(got) / kPage * kPage);
}

Result<std::optional<PageSource::Run>> PageSource::next(size_t most_bytes) {
    OMX_EXPECT(most_bytes >= kPage, tid_.value);
    constexpr size_t kComparedAtOnce = 1 << 20;  // That takes a fifth of a millisecond.
    for (size_t compared = 0;;) {
        auto changed = range_.there ? range_.there->take_changed(to_compare_) : Run();
        if (!changed.bytes.empty() || compared >= kComparedAtOnce) return changed;
        if (found_.empty()) {
            if (next_range_ == ranges_.size()) break;
            range_ = ranges_[next_range_++];
            auto pages = OMX_VALUE(pages_of(range_));
            found_.assign(pages.begin(), pages.end());
            continue;
        }
        auto& pages = found_.front();
        Run run{pages.start, OMX_VALUE(read(pages.start, std::min(pages.end - pages.start, most_bytes)))};
        read_bytes_ += run.bytes.size();
        pages.start += std::max<uint64_t>(run.bytes.size(), kPage);
        if (pages.start >= pages.end) found_.pop_front();
        if (range_.there) {
            compared += run.bytes.size();
            to_compare_ = run;
            continue;
        }
        if (!range_.of_file) run = without_zeroes_at_ends(run);
        if (!run.bytes.empty()) return run;
    }
    if (final_check_) OMX_TRY(final_check_());
    return std::nullopt;
}

}  // namespace omx
