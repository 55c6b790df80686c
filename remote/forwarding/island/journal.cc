#include "remote/forwarding/island/journal.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <atomic>
#include <cstring>

#include "protocol/syscalls/subtables.h"

namespace omx {
namespace {

void list_terminal_queries(std::span<uint32_t> list) {
    std::ranges::fill(list, 0);
    auto next = list.begin();
    for (const auto& request : ioctl_requests.variants)
        if (request.effect == Effect::asks_terminal && next != list.end())
            *next++ = static_cast<uint32_t>(request.selector);
}

}  // namespace

std::unique_ptr<Journal> Journal::make(JournalFile& file, int pid) {
    auto at = file.take_slot();
    if (!at) return nullptr;
    void* memory =
        mmap(nullptr, OMX_JOURNAL_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, file.fd(), static_cast<off_t>(*at));
    if (memory == MAP_FAILED) return file.release_slot(*at), nullptr;
    auto journal = std::make_unique<Journal>(file, *at, static_cast<omx_journal*>(memory));
    journal->shared_->state = 0;
    journal->shared_->pid = pid;
    list_terminal_queries(journal->shared_->terminal_queries);
    journal->take_queries();
    return journal;
}

Journal::~Journal() {
    munmap(shared_, OMX_JOURNAL_BYTES);
    file_.release_slot(at_);
}

void Journal::open(const omx_loans& loans, uint32_t flags) {
    // A child has its parent's copy of the loans, so no two journals may have the same generation.
    static uint32_t generation = 0;
    generation = generation % UINT32_MAX + 1;
    std::memcpy(&shared_->loans, &loans, offsetof(omx_loans, files) + loans.count * sizeof(omx_loan));
    std::atomic_ref(shared_->state).store(uint64_t{generation} << OMX_STATE_GENERATION_SHIFT | flags);
    flags_ = flags;
}

void Journal::revoke(uint32_t flags) {
    if (!allows(flags)) return;
    auto state = std::atomic_ref(shared_->state).fetch_and(~uint64_t{flags});
    if (allows(flags & OMX_STATE_RECORDS)) untaken_ = state;
    flags_ &= ~flags;
}

bool Journal::take_records(const Replay& replay) {
    auto state = std::exchange(untaken_, 0);
    auto count = (state >> OMX_STATE_RECORDS_SHIFT) & OMX_STATE_RECORDS_MASK;
    if (count > OMX_RECORDS) return false;
    View written = std::as_bytes(std::span(shared_->written));
    for (size_t i = 0; i < count; i++) {
        omx_record record{};
        std::memcpy(&record, &shared_->records[i], sizeof record);
        std::atomic_signal_fence(std::memory_order_seq_cst);  // What has been checked must not be read again.
        size_t bytes = record.nr == SYS_write || record.nr == SYS_pwrite64 ? record.amount : 0;
        if (bytes > written.size() || !replay(record, written.first(bytes))) return false;
        written = written.subspan(bytes);
    }
    return true;
}

std::array<uint32_t, OMX_QUERIES> Journal::take_queries() {
    std::array<uint32_t, OMX_QUERIES> counts{};
    for (size_t i = 0; i < counts.size(); i++) {
        auto now = std::atomic_ref(shared_->queries[i]).load(std::memory_order_relaxed);
        counts[i] = now - std::exchange(counted_[i], now);
    }
    return counts;
}

uint64_t Journal::place_of(const Window& window) const {
    return at_ + OMX_JOURNAL_BYTES + static_cast<uint64_t>(&window - windows_.data()) * JournalFile::kWindowBytes;
}

void Journal::fill(Window& window, int64_t from, const Peek& peek) {
    window.from = window.to = from;
    if (!window.ahead_bytes) return;
    for (auto part : peek(window.ahead_bytes)) {
        if (!file_.write(place_of(window) + static_cast<uint64_t>(window.to - from), part)) return;
        window.to += std::ssize(part);
    }
}

// A window costs a copy, so only a sequential reader with small reads gets one.
void Journal::add_window(omx_loan& loan, uint64_t source, uint64_t read_bytes, const Peek& peek) {
    constexpr uint64_t kReadsAtFirst = 4;
    auto* window = std::ranges::find(windows_, source, &Window::source);
    bool is_small_read = read_bytes && read_bytes <= JournalFile::kWindowBytes / kReadsAtFirst;
    if (window == windows_.end()) {
        if (!is_small_read) return;
        window = std::ranges::min_element(windows_, {}, &Window::age);
        *window = {.source = source, .from = -1, .to = INT64_MIN / 2};
    }
    auto next_end = std::min(loan.offset + static_cast<int64_t>(is_small_read ? read_bytes : 0), loan.size);
    if (is_small_read && (loan.offset < window->from || next_end > window->to)) {
        bool is_sequential =
            (loan.may & OMX_IS_STREAM) ||
            (loan.offset >= window->from && loan.offset - window->to <= static_cast<int64_t>(read_bytes));
        auto ahead = std::max(uint64_t{2} * window->ahead_bytes, kReadsAtFirst * read_bytes);
        window->ahead_bytes =
            is_sequential ? static_cast<uint32_t>(std::min<uint64_t>(ahead, JournalFile::kWindowBytes)) : 0;
        fill(*window, loan.offset, peek);
    }
    if (is_small_read) window->age = ++last_age_;
    loan.from = window->from, loan.to = window->to, loan.content_at = place_of(*window);
}

}  // namespace omx
