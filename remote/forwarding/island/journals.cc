#include "remote/forwarding/island/journals.h"

#include <sys/syscall.h>

#include <algorithm>
#include <cstring>

#include "remote/base/debug.h"
#include "remote/files/cache/descriptor_calls.h"
#include "remote/files/cache/file_calls.h"
#include "remote/files/cache/metadata_cache.h"
#include "remote/files/delegation/delegations.h"
#include "remote/forwarding/island/fast_path.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kTick{1};

bool is_one_of(uint32_t nr, std::initializer_list<uint32_t> numbers) {
    return std::ranges::find(numbers, nr) != numbers.end();
}

bool is_recorded(uint32_t nr) {
    return is_one_of(nr, {SYS_openat, SYS_close, SYS_lseek, SYS_read, SYS_pread64, SYS_write, SYS_pwrite64});
}

bool is_query(uint32_t nr) {
    return is_one_of(nr,
                     {SYS_open, SYS_readlink, SYS_access, SYS_stat, SYS_lstat, SYS_fstat, SYS_newfstatat, SYS_ioctl});
}

// The journal file has the contents that all borrowers have read.
bool may_read_all_files(const GuestProcess& p) { return p.may_tell && p.names_root.empty(); }

// Memory that others can see would let them learn of a call before the worker does.
bool may_borrow(GuestProcess& p) {
    return p.island.is_mapped && p.stage == GuestProcess::Stage::running && !p.killed && !p.arrival &&
           may_read_all_files(p) && has_own_table(p) && is_alone(p);
}

// This spares the island a call of gettid, which costs as much as all the rest.
bool name_sole_thread(GuestThread& t, pid_t tid) {
    t.process->memory.through(t.tid);
    return write_object(t.process->memory, OMX_ISLAND_DATA + offsetof(omx_island_data, sole_thread), tid);
}

}  // namespace

// ---- lending ----

void Journals::note_use(Borrower& borrower, int fd) {
    constexpr size_t kLeftForOpens = 2;
    auto& fds = borrower.recent_fds;
    if (!fds.empty() && fds.front() == fd) return;
    std::erase(fds, fd);
    fds.insert(fds.begin(), fd);
    if (fds.size() > OMX_LOANS - kLeftForOpens) fds.pop_back();
}

bool Journals::connect(Thread& t, const GuestCall& call) {
    auto& p = *t.process;
    if (is_retired_ || p.installed->contains(OMX_JOURNAL_FD)) return false;
    auto journal = borrowers_.contains(p.pid) ? nullptr : Journal::make(file_, p.own_id());
    if (journal) borrowers_[p.pid].journal = std::move(journal);
    if (!borrowers_.contains(p.pid) || !p.listener->install(call.notification, file_.fd(), OMX_JOURNAL_FD))
        return false;
    auto& borrower = borrowers_.at(p.pid);
    p.island.has_journal_file = true;
    p.memory.through(t.tid);
    // It may have been forked while another thread of its parent had the lock.
    if (p.threads.size() == 1) write_object(p.memory, OMX_ISLAND_LOCK, uint8_t{0});
    return borrower.is_connected = write_object(p.memory, OMX_ISLAND_DATA + offsetof(omx_island_data, journal_at),
                                                borrower.journal->offset()) &&
                                   write_object(p.memory, OMX_ISLAND_ON, uint8_t{1});
}

void Journals::before_answer(Thread& t, const GuestCall& call) {
    constexpr unsigned kCallsToConnect = 24;
    auto& p = *t.process;
    if ((!is_recorded(call.nr) && !is_query(call.nr)) || !p.island.is_mapped) return reopen(t);
    if (!may_borrow(p)) return;
    auto found = borrowers_.find(p.pid);
    if (found == borrowers_.end() || !found->second.is_connected) {
        if (++p.island.served < (setup_.lanes == "always" ? 1 : kCallsToConnect)) return;
        p.island.served = 0;
        if (!connect(t, call)) return;
    }
    bool opens = call.nr == SYS_openat || call.nr == SYS_open;
    auto fd = opens ? p.descriptors->newest() : static_cast<int>(call.args[0]);
    if (opens || (is_recorded(call.nr) && call.nr != SYS_close)) note_use(borrowers_.at(p.pid), fd);
    fast_path_.heat_site(t);
    reopen(t, call);
}

// The worker may be in the middle of another thread's call, which relies on the journal being closed.
void Journals::reopen(Thread& t, const GuestCall& answered) {
    if (t.process->island.has_journal_file && !may_read_all_files(*t.process) && !is_retired_) retire();
    auto found = borrowers_.find(t.process->pid);
    if (found != borrowers_.end() && (t.tid == current_ || t.process->threads.size() == 1))
        open(t, found->second, answered);
}

void Journals::lend_names(Process& p, omx_loans& loans) {
    std::string_view directory = p.names_from ? *p.names_from : std::string_view();
    bool is_known = !directory.empty() && directory.size() < sizeof loans.directory;
    loans.directory_bytes = !is_known ? -1 : directory == "/" ? 0 : static_cast<int32_t>(directory.size());
    if (is_known) std::ranges::copy(directory, loans.directory);
}

// False if the island must not change the table.
bool Journals::lend_numbers(Thread& t, omx_loans& loans) {
    auto& table = *t.process->descriptors;
    auto may_run_ahead = [&](pid_t tid) { return guests_.thread(HomeTid(tid))->may_run_ahead(); };
    if (!descriptors_.next_number(t) || !std::ranges::all_of(t.process->threads, may_run_ahead)) return false;
    loans.known_below = std::min(table.known_below(), std::numeric_limits<uint64_t>::digits);
    loans.free_fds = table.lowest_free_bits();
    return true;
}

void Journals::lend_pinned(Process& p, Borrower& borrower, omx_loan& loan, bool may_close) {
    const auto& file = *p.descriptors->file(loan.fd);
    if (!p.descriptors->is_sole(loan.fd) || !file.offset || !file.cached || !file.cached->is_valid) return;
    const auto& cached = *file.cached;
    bool has_steady_facts = !cached.traits.is_stamped_by_reads;
    loan.may = (may_close && file.closes_safely ? OMX_MAY_CLOSE : 0) | (has_steady_facts ? OMX_MAY_STAT : 0);
    std::memcpy(loan.facts, &cached.facts, sizeof loan.facts);
    loan.offset = *file.offset, loan.size = cached.facts.st_size;
    if (cached.is_directory()) return;
    loan.may |= OMX_MAY_READ | OMX_MAY_SEEK;
    bool fits = cached.size() <= JournalFile::kWindowBytes && cached.has(cached.size()) && !borrower.has_lost_file;
    auto at = fits ? file_.place(cached.pin, cached.content) : std::nullopt;
    if (!at) return;
    loan.to = loan.size, loan.content_at = *at;
    if (has_steady_facts) metadata_.board().put_file(cached.path, cached.facts, cached.pin, *at);
}

void Journals::lend_delegated(Process& p, Borrower& borrower, omx_loan& loan, const GuestCall& answered) {
    constexpr uint64_t kLeastCredit = 32 << 10;
    auto credit = std::clamp<uint64_t>(4 * borrower.written_bytes, kLeastCredit, OMX_WRITTEN_BYTES + OMX_SCATTER_COST);
    auto terms = delegations_.lend(p, loan.fd, credit);
    loan.may = terms.may, loan.offset = terms.offset, loan.size = terms.size, loan.credit = terms.credit;
    if (!(terms.may & OMX_MAY_READ) || borrower.has_lost_file) return;
    bool has_read = answered.nr == SYS_read && static_cast<int>(answered.args[0]) == loan.fd;
    borrower.journal->add_window(loan, terms.source, has_read ? answered.args[2] : 0,
                                 [&](uint32_t bytes) { return delegations_.peek(p.pid, loan.fd, bytes); });
}

void Journals::open(Thread& t, Borrower& borrower, const GuestCall& answered) {
    auto& p = *t.process;
    if (!borrower.is_connected || recording_.contains(p.pid) || !may_borrow(p)) return;
    close(p.pid);
    borrower.has_lost_file |= p.installed->contains(OMX_JOURNAL_FD);
    if (p.threads.size() == 1 && !borrower.knows_its_thread) borrower.knows_its_thread = name_sole_thread(t, t.own_id);
    omx_loans loans{};
    lend_names(p, loans);
    if (tick_.is_set() || tick_.ring_in(kTick)) {
        bool may_close = lend_numbers(t, loans);
        if (borrower.has_lost_file || !p.names_from) loans.free_fds = 0, loans.known_below = 0;
        for (int fd : borrower.recent_fds) {
            auto& loan = loans.files[loans.count] = {.fd = fd};
            const auto* file = p.descriptors->file(fd);
            if (file && file->is_pinned)
                lend_pinned(p, borrower, loan, may_close);
            else
                lend_delegated(p, borrower, loan, answered);
            loans.count += loan.may != 0;
        }
    }
    bool records = loans.count || loans.free_fds;
    if (records) recording_.insert(p.pid);
    p.island.looks_up = p.names_from.has_value();
    borrower.opener = t.tid;
    borrower.journal->open(loans, (records ? OMX_STATE_RECORDS : 0) | (p.island.looks_up ? OMX_STATE_LOOKS_UP : 0));
}

// ---- replaying ----

bool Journals::replay(Process& p, Borrower& borrower, const omx_record& record, View written) {
    auto* t = guests_.thread(guests_.meant_by(p, record.tid));
    if (!t || t->process != &p || !is_recorded(record.nr)) return false;
    OMX_DEBUG("{}: {} on {}, in its island", record.tid, call_name(record.nr), record.fd);
    const auto* file = p.descriptors->file(record.fd);
    bool is_cached = record.nr == SYS_openat || (file && file->is_pinned);
    if (!(is_cached ? written.empty() && files_.replay(*t, record) : delegations_.replay(*t, record, written)))
        return false;
    one_way_.count_lookups(record.nr);
    note_use(borrower, record.fd);
    borrower.written_bytes = (std::exchange(borrower.was_used, true) ? borrower.written_bytes : 0) + written.size();
    if (is_cached) p.knows = std::max(p.knows, guests_.moments().of_names());
    t->made_again = {};
    return true;
}

void Journals::revoke(HomePid pid, uint32_t flags) {
    constexpr std::array<uint32_t, OMX_QUERIES> kQueries{SYS_readlink, SYS_access, SYS_newfstatat, SYS_openat,
                                                         SYS_ioctl};
    auto found = borrowers_.find(pid);
    if (found == borrowers_.end() || !found->second.journal->allows(flags)) return;
    auto& borrower = found->second;
    auto& p = *guests_.process(pid);
    borrower.journal->revoke(flags);
    p.island.looks_up = borrower.journal->allows(OMX_STATE_LOOKS_UP);
    auto counts = borrower.journal->take_queries();
    for (size_t i = 0; i < counts.size(); i++) {
        if (!counts[i]) continue;
        one_way_.count_lookups(kQueries[i], counts[i]);
        p.knows = std::max(p.knows, guests_.moments().of_names());
    }
    if (!recording_.erase(pid)) return;
    delegations_.end_loans(pid);
    has_ended_loans_ = true;
    borrower.was_used = false;
    if (borrower.journal->take_records(std::bind_front(&Journals::replay, this, std::ref(p), std::ref(borrower))))
        return;
    if (!p.lost) p.lost.emplace("it has overwritten the memory in which omxsup records its file calls", "");
    kill_guest(p);
}

void Journals::end_all_loans() {
    while (!recording_.empty()) end_loans(*recording_.begin());
}

// A process has given up rights, but could still read the worker's file and forge the records of others.
void Journals::retire() {
    is_retired_ = true;
    for (auto& [pid, borrower] : borrowers_) close(pid), borrower.is_connected = false;
    metadata_.board().take_back_pins();
    file_.erase();
}

void Journals::before_call(Thread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    current_ = t.tid;
    close(p.pid);
    if (p.lender.value) end_loans(p.lender);
    if (nr == SYS_prlimit64 && args[2]) end_all_loans();  // It may lower another guest's limit of descriptors.
    if (auto found = borrowers_.find(p.pid); found != borrowers_.end())
        found->second.has_lost_file |= p.installed->contains(OMX_JOURNAL_FD);
    if (std::exchange(has_ended_loans_, false)) delegations_.after_replay();
}

// Every clone begins with a stop.
void Journals::before_stop(Thread& t) {
    auto found = borrowers_.find(t.process->pid);
    if (found == borrowers_.end()) return;
    close(found->first);
    if (std::exchange(found->second.knows_its_thread, false)) name_sole_thread(t, 0);
}

void Journals::before_names(bool have_directories_moved) {
    end_all_loans();
    if (!have_directories_moved) return;
    for (const auto& [pid, borrower] : borrowers_) close(pid);
}

// An idle guest's loans end, so that it needs no timer.
void Journals::on_tick() {
    current_ = HomeTid();
    std::vector<HomePid> recording(recording_.begin(), recording_.end());
    end_all_loans();
    if (file_.is_full()) metadata_.board().take_back_pins(), file_.clear_arena();
    has_ended_loans_ = false;
    delegations_.after_replay();
    for (auto pid : recording) {
        auto& borrower = borrowers_.at(pid);
        if (auto* t = guests_.thread(borrower.opener); t && borrower.was_used) open(*t, borrower, {});
    }
}

void Journals::join(GuestRegistry& registry) {
    const auto quiesce = [this](Process& p, const MigrationState&) { return close(p.pid), Status(); };
    const auto forget = [this](Process& p, ProgramEnd end) {
        close(p.pid);
        auto entry = borrowers_.extract(p.pid);
        if (entry && end == ProgramEnd::exec) borrowers_[p.pid].journal = std::move(entry.mapped().journal);
    };
    registry.add({.quiesce = quiesce, .forget = forget});
}

}  // namespace omx
