#include "remote/files/delegation/delegations.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <set>

#include "remote/base/debug.h"
#include "remote/files/pieces/piece_reader.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

using namespace delegation;
using Use = DescriptorUse::Kind;

namespace {

constexpr int64_t kMaxBufferBytes = 64 << 20;
constexpr uint32_t kMaxForwardedBytes = 32 << 20;  // Well within one frame.

bool opens(uint32_t nr) { return nr == SYS_openat || nr == SYS_open || nr == SYS_creat; }
int descriptor_of(const GuestCall& call) { return static_cast<int>(call.args[0]); }
int file_of(const GuestCall& call) { return static_cast<int>(call.args[call.nr == SYS_mmap ? 4 : 0]); }

bool opens_to_write(const GuestCall& call) {
    return opens(call.nr) &&
           (call.nr == SYS_creat || (call.args[call.nr == SYS_openat ? 2 : 1] & O_ACCMODE) != O_RDONLY);
}

GuestCall as_positional_write(GuestCall call, int64_t offset) {
    call.nr = call.nr == SYS_write ? SYS_pwrite64 : SYS_pwritev;
    call.args[3] = static_cast<uint64_t>(offset), call.args[4] = 0;
    return call;
}

bool is_sound(const Grant& grant) {
    const auto& terms = grant.terms;
    if (grant.fd < 0 || grant.id == 0 || terms.kind > Kind::exported || terms.kind == Kind::directory) return false;
    if (terms.bytes < 0 || terms.bytes > INT64_MAX / 2 || terms.offset > INT64_MAX / 2) return false;
    return terms.kind != Kind::file ||
           (grant.data_offset >= 0 && grant.data_offset <= terms.bytes - std::ssize(grant.data));
}

}  // namespace

Delegations::Delegations(const DelegationsDeps& deps, Hooks hooks)
    : DelegationsDeps(deps),
      hooks_(std::move(hooks)),
      outbox_(loop_, [this] { link_.send_leader(); }),
      pipes_(loop_, guests_, outbox_,
             {std::bind_front(&Delegations::answer, this), std::bind_front(&Delegations::forward, this),
              hooks_.end_loans}),
      direct_(setup_.exports.get(), outbox_) {
    link_.lead_each_by(FrameType::delegation, [this] { return outbox_.take(); });
}

bool Delegations::may_delegate_to(const Process& p) const {
    if (auto table = tables_.find(p.pid); table != tables_.end() && table->second.watches_files) return false;
    return p.stage == Process::Stage::running && !p.homing && !p.arrival && !p.frozen && !p.killed &&
           p.descriptors.use_count() == 1;
}

Delegation* Delegations::find(Id id) {
    auto found = delegations_.find(id);
    return found == delegations_.end() ? nullptr : &found->second;
}

Delegation* Delegations::find(HomePid pid, int fd) {
    auto& descriptors = tables_[pid].descriptors;
    auto found = descriptors.find(fd);
    return found == descriptors.end() ? nullptr : find(found->second.delegation);
}

// ---- calls ----

bool Delegations::serves(Thread& t, const GuestCall& call) {
    if (serve_exported(t, call) || try_to_serve(t, call) || prepare_long_read(t, call)) return true;
    before_call(*t.process, call.nr, call.args);
    return false;
}

bool Delegations::try_to_serve(Thread& t, const GuestCall& call) {
    auto& p = *t.process;
    auto use = DescriptorUse::of(call.nr, call.args);
    if ((!use.transfers() && call.nr != SYS_lseek) || !may_delegate_to(p)) return false;
    auto* held = find(p.pid, descriptor_of(call));
    if (held ? held->direct != nullptr : !pipes_.has(p.pid, descriptor_of(call))) return false;
    if (use.kind == Use::writes) keep_order(p);
    if (!held) return pipes_.serve(t, call);
    ParkedCall parked{t.tid, call};
    auto outcome = attempt(*held, t, parked);
    if (outcome.kind == CallOutcome::Kind::done) answer(t, call, outcome.result);
    if (outcome.kind == CallOutcome::Kind::wait) {
        held->parked.push_back(parked);
        if (!held->buffer.awaits_only_cache() || pieces_.awaits_home()) outbox_.add(WaitNotice{held->id});
    }
    return outcome.kind != CallOutcome::Kind::forward;
}

// A forwarded read would bring all its data along with the grant, so an lseek asks for that first. Each checkpoint
// makes a long read start again, and after a few it is left to home. Duplicates are allowed for, because numpy loads
// arrays through one.
bool Delegations::prepare_long_read(Thread& t, const GuestCall& call) {
    constexpr unsigned kMaxRestarts = 3;
    auto& p = *t.process;
    int fd = descriptor_of(call);
    if (!is_long_read(call) || !setup_.features.has(Feature::read_ahead) || !may_delegate_to(p) || find(p.pid, fd))
        return false;
    if (p.descriptors->descriptors_of_input(fd).empty() || !pieces_.has_cache()) return false;
    auto& table = tables_[p.pid];
    if (std::exchange(table.descriptors[fd].had_long_read, true) || table.restarts >= kMaxRestarts) {
        table.restarts = 0;
        return false;
    }
    give_back_duplicate(p, fd);
    auto* file = p.descriptors->file(fd);
    file->cached.reset(), file->is_pinned = false;  // As for a forwarded read.
    begin_detour(t, {.call = call});
    return true;
}

void Delegations::keep_order(Process& p) {
    if (one_way_.has_more_to_tell()) one_way_.tell_the_rest();
    hooks_.tell_stores(p);
}

CallOutcome Delegations::attempt(Delegation& held, Thread& t, ParkedCall& parked) {
    const auto& call = parked.call;
    if (is_long_read(call)) return reader_.read_long(held, t, parked);
    if (call.nr == SYS_lseek) return reader_.seek(held, static_cast<int64_t>(call.args[1]), call.args[2]);
    if (held.terms.writes) guests_.late_changes().note(held.terms.inode);
    auto transfer = GuestTransfer::of(t, call);
    if (!transfer) return {};
    return transfer->writes ? writer_.write(held, t, *transfer) : reader_.read(held, t, *transfer);
}

void Delegations::note_served(Process& p, const GuestCall& call, int64_t result) {
    auto& history = tables_[p.pid].descriptors[descriptor_of(call)];
    history.asks = Backoff(1);
    if (is_long_read(call)) history.had_long_read = false, tables_[p.pid].restarts = 0;
    if (DescriptorUse::of(call.nr, call.args).kind == Use::reads) history.served_bytes += static_cast<uint64_t>(result);
    if (call.nr == SYS_pread64) history.next_offset = call.args[3] + call.args[2];
    p.knows = guests_.moments().advance();
}

void Delegations::answer(Thread& t, const GuestCall& call, int64_t result) {
    OMX_DEBUG("{}: {} = {}, delegated", t.tid.value, call_name(call.nr), result);
    note_served(*t.process, call, result);
    one_way_.count_lookups(call.nr);
    t.made_again = {};
    hooks_.before_answer(t, call);
    t.process->listener->answer(call.notification, result);
}

void Delegations::forward(const ParkedCall& parked) {
    auto* t = guests_.thread(parked.tid);
    if (!t || !t->process->listener->valid(parked.call.notification)) return;
    if (parked.progress.from < 0) return hooks_.forward(*t, parked.call);
    tables_[t->process->pid].restarts++;
    hooks_.restart(*t, parked.call);  // It may be too long for one frame.
}

void Delegations::retry(Id id) {
    auto* held = find(id);
    if (!held) return;
    bool needs_home = false;
    for (auto& parked : std::exchange(held->parked, {})) {
        auto* t = guests_.thread(parked.tid);
        if (!t) continue;
        auto outcome = attempt(*held, *t, parked);
        needs_home |= outcome.kind == CallOutcome::Kind::forward;
        outcome.kind == CallOutcome::Kind::done ? answer(*t, parked.call, outcome.result)
                                                : held->parked.push_back(parked);
    }
    if (needs_home) give_back(id);
}

void Delegations::retry_all() {
    std::vector<Id> ids;
    for (const auto& [id, held] : delegations_)
        if (!held.parked.empty()) ids.push_back(id);
    for (auto id : ids) retry(id);
}

// ---- loans to the island ----

Loan Delegations::lend(Process& p, int fd, uint64_t credit) {
    if (!may_delegate_to(p)) return {};
    const auto* held = find(p.pid, fd);
    if (!held) return pipes_.has(p.pid, fd) ? pipes_.lend(p.pid, fd) : Loan();
    if (held->direct || !held->parked.empty()) return {};
    return held->terms.writes ? writer_.lend(*held, credit) : reader_.lend(*held);
}

std::vector<View> Delegations::peek(HomePid pid, int fd, uint32_t bytes) {
    auto* held = find(pid, fd);
    return held ? reader_.peek(*held, bytes) : std::vector{pipes_.peek(pid, fd, bytes)};
}

bool Delegations::replay(Thread& t, const omx_record& record, View written) {
    auto& p = *t.process;
    if (!written.empty()) keep_order(p);
    note_served(p, {.nr = record.nr, .args = {static_cast<uint64_t>(record.fd)}}, record.amount);
    auto* held = find(p.pid, record.fd);
    if (!held) return pipes_.has(p.pid, record.fd) && pipes_.replay(p.pid, record, written);
    if (held->direct || held->terms.writes == written.empty() || record.place < 0 || record.place > INT64_MAX / 2)
        return false;
    if (!written.empty()) guests_.late_changes().note(held->terms.inode);
    if (!written.empty())
        writer_.enqueue(*held, t.tid, record.nr == SYS_pwrite64 ? std::optional(record.place) : std::nullopt, written);
    else if (held->has_offset())
        reader_.move_offset(*held, record.place - held->terms.offset);
    return true;
}

// ---- exported files ----

bool Delegations::serve_exported(Thread& t, const GuestCall& call) {
    auto& p = *t.process;
    if (!setup_.features.has(Feature::exports) || !may_delegate_to(p)) return false;
    auto use = DescriptorUse::of(call.nr, call.args);
    bool moves_data = use.transfers() || call.nr == SYS_mmap;
    int fd = file_of(call);
    auto* held = find(p.pid, fd);
    if (held ? !held->direct : !moves_data || pipes_.has(p.pid, fd) || !tables_[p.pid].descriptors[fd].may_be_exported)
        return false;
    if (use.kind == Use::writes) keep_order(p);
    if (held && held->direct->is_revoked()) return end_direct_access(p.pid, fd), false;
    Detour detour{call, held ? held->direct : nullptr, held ? DirectAccess::bytes_to_reserve(*held, t, call) : 0};
    if (held && !detour.reserved) {
        auto outcome = direct_.serve(*held, t, call);
        if (outcome.kind == CallOutcome::Kind::done) answer(t, call, outcome.result);
        if (outcome.kind != CallOutcome::Kind::wait) return outcome.kind == CallOutcome::Kind::done;
    }
    // Reserved bytes cannot be given up, so a link that is too slow for the lease must show that first.
    if (use.kind == Use::writes && !direct_.lease().holds()) detour.reserved = 0;
    begin_detour(t, std::move(detour));
    return true;
}

void Delegations::begin_detour(Thread& t, Detour detour) {
    detour.sent = WriteLease::now();
    uint64_t distance = detour.offset < 0 ? detour.reserved : 0;
    hooks_.forward(t, {.notification = detour.call.notification,
                       .nr = SYS_lseek,
                       .both = true,
                       .args = {static_cast<uint64_t>(file_of(detour.call)), distance, SEEK_CUR}});
    detours_[t.call.current().id] = std::move(detour);
}

void Delegations::end_detour(Thread& t, Detour detour, const ReplyHead& head) {
    auto& p = *t.process;
    int fd = file_of(detour.call);
    auto* held = find(p.pid, fd);
    bool has_succeeded = !head.restart && head.result >= 0;
    if (has_succeeded) direct_.lease().renew(detour.sent);
    if (has_succeeded && detour.reserved && detour.offset < 0) detour.offset = head.result - detour.reserved;
    bool writes = DescriptorUse::of(detour.call.nr, detour.call.args).kind == Use::writes;
    bool is_late = writes && !direct_.lease().holds();
    if (detour.offset >= 0) {
        if (is_late && has_succeeded) return begin_detour(t, std::move(detour));
        bool may_transfer = !is_late && !detour.file->is_revoked();
        // Others may have written behind the reserved bytes by now.
        if (!may_transfer && writes && detour.reserved <= kMaxForwardedBytes)
            return hooks_.forward(t, as_positional_write(detour.call, detour.offset));
        // A call that gives EFAULT here is left to home.
        auto result = may_transfer ? direct_.transfer(detour.file->file.get(), t, detour.call, detour.offset) : -EFAULT;
        if (auto back = std::max<int64_t>(result, 0) - detour.reserved)
            one_way_.tell_later({t.tid, SYS_lseek, {detour.call.args[0], static_cast<uint64_t>(back), SEEK_CUR}});
        if (held) direct_.count(*held, result);
        if (result != -EFAULT) return answer(t, detour.call, result);
    }
    if (!head.restart && (!held || detour.reserved || is_late)) end_direct_access(p.pid, fd);
    hooks_.restart(t, detour.call);
}

// The next calls go through home, and may bring a new grant.
void Delegations::end_direct_access(HomePid pid, int fd) {
    if (const auto* held = find(pid, fd)) give_back(held->id);
    tables_[pid].descriptors[fd].may_be_exported = false;
}

SharedFd Delegations::file_to_map(const Process& p, int fd, const FileKey& key) {
    const auto* held = find(p.pid, fd);
    if (!held || !held->direct) return nullptr;
    const bool is_noted = direct_.note_mapped(held->direct->file.get(), key);
    if (!is_noted) return nullptr;
    return {held->direct, &held->direct->file};
}

// ---- returning ----

void Delegations::give_back(Id id) {
    if (const auto* held = find(id)) hooks_.end_loans(held->pid);
    auto entry = delegations_.extract(id);
    if (!entry) return;
    if (auto bytes = entry.mapped().direct_bytes) outbox_.add(DirectBytes{id, bytes});
    outbox_.add_return(id);
    for (const auto& parked : entry.mapped().parked) forward(parked);
}

// Returns the one that holds the offset of this descriptor's open file.
void Delegations::give_back_duplicate(Process& p, int fd) {
    const auto* file = p.descriptors->file(fd);
    if (!file || !file->was_duplicated || file->type != S_IFREG) return;
    auto holder = std::ranges::find_if(delegations_, [&](const auto& each) {
        const auto& held = each.second;
        return held.pid == p.pid && held.fd != fd && held.has_offset() && p.descriptors->file(held.fd) == file;
    });
    if (holder != delegations_.end()) give_back(holder->first);
}

void Delegations::before_call(Process& p, uint32_t nr, const CallArgs& args) {
    if (nr == SYS_inotify_add_watch) tables_[p.pid].watches_files = true, release(p);
    auto use = DescriptorUse::of(nr, args);
    if (use.kind == Use::none) return;
    if (use.kind == Use::replaces_all) return give_back_all(p);
    if (use.kind == Use::affects_job) {
        for (const auto& [pid, each] : guests_.processes()) release(*each);
        return;
    }
    pipes_.give_back(p.pid, use);
    for (int fd : use.fds) {
        give_back_duplicate(p, fd);
        const auto* held = find(p.pid, fd);
        if (held && !(use.transfers() && held->direct && !held->has_offset())) give_back(held->id);
    }
    if (use.kind != Use::replaces) return;
    auto& table = tables_[p.pid];
    for (int fd : use.fds) table.descriptors.erase(fd);
    table.changed = Clock::now();
}

void Delegations::release(Process& p) {
    hooks_.end_loans(p.pid);
    p.descriptors->let_all_escape();
    give_back_all(p);
}

void Delegations::give_back_all(Process& p) {
    pipes_.give_back(p.pid, {Use::replaces_all});
    auto& table = tables_[p.pid];
    for (const auto& [fd, history] : std::exchange(table.descriptors, {})) give_back(history.delegation);
    table.changed = Clock::now();
}

// Each process that reads from the piece cache adds room for two files, or home would send a pool's input again.
void Delegations::trim_buffers() {
    int64_t bytes = 0;
    for (const auto& [id, held] : delegations_) bytes += held.buffer.held_bytes();
    if (bytes <= kMaxBufferBytes) return;
    std::set<HomePid> readers;
    for (const auto& [id, held] : delegations_)
        if (held.content) readers.insert(held.pid);
    if (bytes <= kMaxBufferBytes + std::ssize(readers) * 2 * ReadBuffer::kMaxBytes) return;
    give_back(
        std::ranges::max_element(delegations_, {}, [](auto& each) { return each.second.buffer.held_bytes(); })->first);
}

// ---- asking ----

void Delegations::ask(Thread& t) {
    constexpr uint64_t kBytesOfOneCall = 16 << 10, kMaxWeight = 3;
    auto& p = *t.process;
    const auto& call = t.call.current();
    if (!may_delegate_to(p) || t.transfer) return;
    auto features = setup_.features;
    Want want{.tid = t.tid,
              .call = call.id,
              .writes = features.has(Feature::write_behind),
              .reads = features.has(Feature::read_ahead)};
    if (opens_to_write(call)) {
        want.is_exclusive = true;
        return outbox_.add(want);
    }
    int fd = descriptor_of(call);
    bool is_detour = call.nr == SYS_lseek && call.both;
    if (is_detour && (call.args[1] || find(p.pid, fd))) return;
    if (is_detour && tables_[p.pid].descriptors[fd].had_long_read && !p.descriptors->descriptors_of_input(fd).empty())
        return outbox_.add(Want{.tid = t.tid, .call = call.id, .reads = true, .is_exclusive = true});
    if (is_detour || (opens(call.nr) && features.has(Feature::exports)))
        return outbox_.add(
            Want{.tid = t.tid, .call = call.id, .is_exclusive = !is_detour || p.descriptors->is_sole(fd)});
    auto use = DescriptorUse::of(call.nr, call.args);
    if ((!use.transfers() && call.nr != SYS_lseek) || find(p.pid, fd)) return;
    if (const auto* file = p.descriptors->file(fd); file && file->is_pinned) return;
    auto& history = tables_[p.pid].descriptors[fd];
    history.forwarded++;
    bool reads_on = call.nr == SYS_read || call.nr == SYS_readv;
    auto weight = static_cast<unsigned>(std::clamp<uint64_t>(call.args[2] / kBytesOfOneCall, 1, kMaxWeight));
    want.is_exclusive = p.descriptors->is_sole(fd);
    const bool may_find = features.has(Feature::found_files) || (reads_on && features.has(Feature::local_pipes));
    if ((reads_on || call.nr == SYS_lseek) && !want.is_exclusive && may_find && history.scans.is_due(weight))
        outbox_.add(WantHolders{t.tid, fd, Clock::now().time_since_epoch().count()});
    if (call.nr == SYS_pread64)
        reads_on = std::exchange(history.next_offset, call.args[3] + call.args[2]) == call.args[3] && call.args[3];
    if (!history.asks.is_due() || call.args[2] > kMaxTransferBytes) return;
    // Processes that share memory are frozen together, and one's held output could wait for another to read.
    want.streams = use.kind == Use::writes && history.forwarded >= DescriptorHistory::kCallsBeforeCredit && is_alone(p);
    if (reads_on) want.ahead_bytes = history.next_ahead_bytes();
    outbox_.add(want);
}

bool Delegations::on_reply(Thread& t, const GuestCall& call, const ReplyHead& head) {
    if (auto detour = detours_.extract(call.id)) return end_detour(t, std::move(detour.mapped()), head), true;
    auto& p = *t.process;
    auto use = DescriptorUse::of(call.nr, call.args);
    if (use.transfers()) pipes_.on_reply(p.pid, descriptor_of(call));
    if (use.transfers() && head.result == -EBADF && !find(p.pid, use.fds[0]))
        tables_[p.pid].descriptors.erase(use.fds[0]);
    if (use.kind == Use::replaces_all) tables_[p.pid].changed = Clock::now();
    if (!opens(call.nr) || head.result < 0 || !may_delegate_to(p)) return false;
    auto fd = static_cast<int>(head.result);
    const auto* held = find(p.pid, fd);
    tables_[p.pid].descriptors[fd].may_be_exported = held ? held->direct != nullptr : !p.descriptors->is_sole(fd);
    if (auto* file = p.descriptors->file(fd); file && held && held->terms.writes) file->closes_safely = false;
    return false;
}

// ---- what home says ----

bool Delegations::on_frame(const Frame& frame) {
    bool is_ours = frame.type == FrameType::delegation;
    freshness_.on_frame(!is_ours && frame.type != FrameType::seen);
    return !is_ours || codec::for_each<delegation::FromHome>(
                           frame.body, [this](const auto& message) { return take(message), true; });
}

void Delegations::name_content(Id id, const pieces::ContentId& content) {
    auto* held = find(id);
    if (!held || !held->terms.is_guarded || held->terms.writes ||
        std::cmp_not_equal(content.bytes, held->buffer.file_bytes()) || !pieces_.has_cache())
        return;
    held->content = content;
    held->buffer.prefer_whole_pieces();
}

void Delegations::take(const Grant& grant) {
    if (accept(grant)) return trim_buffers();
    outbox_.add_return(grant.id);
    outbox_.send_now();
}

bool Delegations::accept(const Grant& grant) {
    auto* t = guests_.thread(grant.tid);
    if (!t || !t->call.awaits(grant.call) || !may_delegate_to(*t->process) || !is_sound(grant) || find(grant.id))
        return false;
    auto& p = *t->process;
    hooks_.end_loans(p.pid);
    auto& table = tables_[p.pid];
    CallsInFlight crossing;
    crossing.add(guests_, p, grant.fd, t);
    bool is_for_long_read = t->call.current().both && grant.terms.kind == Kind::file;
    auto sharers = is_for_long_read ? p.descriptors->descriptors_of_input(grant.fd) : std::vector<int>();
    for (int fd : sharers) crossing.add(guests_, p, fd, t);
    if (crossing.others || table.changed > t->call.current().since || find(p.pid, grant.fd) ||
        pipes_.has(p.pid, grant.fd))
        return false;
    Delegation held{.id = grant.id,
                    .pid = p.pid,
                    .fd = grant.fd,
                    .terms = grant.terms,
                    .was_read_at_home = t->call.current().nr != SYS_lseek,
                    .valid_at_news = freshness_.news() + 1,
                    .granted = Clock::now()};
    if (held.terms.kind == Kind::exported) {
        held.direct = direct_.open(grant.data);
        if (!held.direct) return false;
    }
    auto& history = table.descriptors[grant.fd];
    history.may_be_exported = held.direct != nullptr;
    history.delegation = held.id;
    bool owns_offset = opens(t->call.current().nr) || p.descriptors->is_sole(grant.fd) || !sharers.empty();
    if (crossing.reads || crossing.writes || !owns_offset) held.terms.offset = -1;
    if (held.terms.kind == Kind::stream) held.limit = static_cast<uint64_t>(held.terms.bytes);
    if (held.terms.kind == Kind::file) held.buffer = ReadBuffer(held.terms.bytes, grant.data_offset, grant.data);
    if (auto* file = p.descriptors->file(grant.fd);
        file && held.terms.writes && file->type != S_IFIFO && file->type != S_IFCHR)
        file->closes_safely = false;  // Its close reports the errors of late writes.
    // A write that is still on its way home must not be missing from a read here.
    if (!held.direct && guests_.late_changes().crosses(held.terms.inode, t->call.current().since)) held.stop_reading();
    for (auto& [id, other] : delegations_) {
        if (other.file() != held.file() || held.direct) continue;
        hooks_.end_loans(other.pid);
        if (other.terms.writes) held.stop_reading();
        if (held.terms.writes) other.stop_reading();
    }
    delegations_.emplace(grant.id, std::move(held));
    return true;
}

void Delegations::take(const Data& data) {
    if (auto* held = find(data.id); held && !held->buffer.store(data.offset, data.data)) held->stop_reading();
    retry(data.id);
    trim_buffers();
}

void Delegations::take(const Credit& credit) {
    if (auto* held = find(credit.id)) writer_.on_credit(*held, credit);
}

void Delegations::take(const Recall& recall) {
    const auto* held = find(recall.id);
    if (!held) return;
    tables_[held->pid].changed = Clock::now();
    give_back(recall.id);
    outbox_.send_now();
}

// Only the process itself can share the file from now on, and the node sees that.
void Delegations::take(const Confined& found) {
    const auto* t = guests_.thread(found.tid);
    if (!t || found.fd < 0 || !may_delegate_to(*t->process)) return;
    auto& p = *t->process;
    hooks_.end_loans(p.pid);
    auto& table = tables_[p.pid];
    CallsInFlight crossing;
    crossing.add(guests_, p, found.fd, t->call.is_pending() && t->call.current().nr == SYS_lseek ? t : nullptr);
    // Another thread may have closed it without waiting for home.
    const auto changed = std::max(table.changed, p.descriptors->last_close());
    if (crossing.others || changed.time_since_epoch().count() >= found.asked) return;
    if (const auto* known = p.descriptors->file(found.fd); known && (known->is_confined || known->is_pinned)) return;
    if (find(p.pid, found.fd)) return;
    p.descriptors->confine(found.fd, found.flags);
    table.descriptors[found.fd].asks = Backoff(1);
}

void Delegations::take(const PipeOffer& offer) {
    bool is_possible = true;
    for (const auto& end : offer.ends) {
        hooks_.end_loans(end.pid);
        auto* p = guests_.process(end.pid);
        is_possible &= p && may_delegate_to(*p) && tables_[end.pid].changed.time_since_epoch().count() < offer.asked;
    }
    if (!is_possible || !pipes_.accept(offer)) {
        outbox_.add(ReturnPipe{.id = offer.id});
        return outbox_.send_now();
    }
    for (const auto& end : offer.ends)
        if (const auto* held = find(end.pid, end.fd)) give_back(held->id);
}

void Delegations::join(GuestRegistry& registry) {
    const auto quiesce = [this](Process& p, const MigrationState& state) {
        if (state.phase() != MigrationPhase::freezing) return Status();
        hooks_.end_loans(p.pid);
        give_back_all(p);
        return Status();
    };
    const auto forget = [this](Process& p, ProgramEnd end) {
        if (end != ProgramEnd::exit) return;
        give_back_all(p);
        tables_.erase(p.pid);
        for (pid_t tid : p.threads) detours_.erase(guests_.thread(HomeTid(tid))->call.current().id);
    };
    registry.add({.quiesce = quiesce, .forget = forget});
}

}  // namespace omx
