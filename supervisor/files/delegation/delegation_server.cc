#include "supervisor/files/delegation/delegation_server.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <thread>

#include "loader/dump/capture.h"
#include "loader/dump/held_files.h"
#include "loader/os/local_files.h"
#include "protocol/base/clocks.h"
#include "protocol/files/requests.h"
#include "protocol/pieces/messages.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/spare_descriptors.h"
#include "supervisor/base/slow_io/directly_used_file.h"
#include "supervisor/files/cache/snapshots.h"
#include "supervisor/files/delegation/late_writes.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/open_files/unshared_files.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

using namespace delegation;

namespace {

bool opens(uint32_t nr) { return nr == SYS_openat || nr == SYS_open || nr == SYS_creat || nr == SYS_openat2; }

// The call that does the same as a message.
CallHead as_call(int fd, const Write& write) {
    return {.nr = write.offset == kAtFileOffset ? uint32_t{SYS_write} : uint32_t{SYS_pwrite64},
            .args = {static_cast<uint64_t>(fd), 0, write.data.size(), static_cast<uint64_t>(write.offset)}};
}
CallHead as_call(int fd, const Seek& seek) {
    return {.nr = SYS_lseek, .args = {static_cast<uint64_t>(fd), static_cast<uint64_t>(seek.distance), SEEK_CUR}};
}

bool is_confinable(int fd) {
    struct stat file{};
    return fstat(fd, &file) == 0 && S_ISREG(file.st_mode) && !(fcntl(fd, F_GETFL) & O_PATH) && is_ordinary_file(fd);
}

// A device must not get the mount's ioctl, so it is made only where the call may lead to a served file.
bool may_use_export(DeputyThread& t, const HomeCall& call) {
    if (!opens(call.nr)) {
        auto file = cached_id_of(t.tid, static_cast<int>(call.guest[0]));
        return file && is_export_mount(file->device);
    }
    bool has_directory = call.nr == SYS_openat || call.nr == SYS_openat2;
    auto address = call.deputy[has_directory];
    std::string path;
    for (const std::byte* at = nullptr; (at = in_slot(t, address + path.size(), 1)) && *at != std::byte{0};)
        path += std::to_integer<char>(*at);
    int directory = has_directory ? static_cast<int>(call.guest[0]) : AT_FDCWD;
    if (path.starts_with('/')) return !is_local_path(path);
    auto start = directory == AT_FDCWD ? "cwd" : fmt::format("fd/{}", directory);
    return !is_local_path(fmt::format("/proc/{}/{}/{}", t.tid.value, start, path));
}

}  // namespace

DelegationServer::DelegationServer(const DelegationServerDeps& deps, Hooks hooks)
    : DelegationServerDeps(deps),
      hooks_(std::move(hooks)),
      pipes_(loop_, scan_, output_,
             {[this](FileHolder end) { return hooks_.allows_writes(end.pid, -1) ? borrow(end) : UniqueFd(); },
              std::bind_front(&DelegationServer::send, this)}) {
    link_.lead_each_by(FrameType::delegation, [this] { return due_recalls(); });
}

// We act with our own rights, and a trace must show every call.
bool DelegationServer::may_delegate_to(const DeputyProcess& p) const {
    return may_write_ && !setup_.trace_file && p.state.is_remote() && !p.homecoming && !p.state.is_exiting() &&
           !p.state.has_outdated_guest() && !p.state.is_in_exec() && !p.shares_descriptors && !p.identity_changed;
}

UniqueFd DelegationServer::borrow(FileHolder holder) {
    const auto* p = table_.process(holder.pid);
    if (!p || !may_delegate_to(*p) || !can_spare_descriptor(WantedFor::copy) || job_may_have_file_server()) return {};
    auto copy = get_descriptor(p->pidfd.get(), p->pid, holder.fd);
    // Even a FIFO or a device asks its file system when it is opened again.
    bool is_served = copy && has_seen_file_servers() && MountView().of_descriptor(copy.get()).is_served;
    return is_served ? UniqueFd() : std::move(copy);
}

// No search can find all holders of such a file.
UniqueFd DelegationServer::borrow_unless_inherited(FileHolder holder) {
    auto copy = borrow(holder);
    const auto file = copy ? cached_id_of(copy.get()) : std::nullopt;
    return file && !std::ranges::binary_search(setup_.inherited_files, *file) ? std::move(copy) : UniqueFd();
}

UniqueFd DelegationServer::borrow_for_late_writes(HomePid pid, int number) {
    auto copy = borrow({pid, number});
    struct stat file{};
    if (!copy || fstat(copy.get(), &file) < 0) return {};
    FileId id{file.st_dev, file.st_ino};
    bool is_possible = !S_ISREG(file.st_mode) ? !output_.holds(id) && !pipes_.has(id)
                                              : is_ordinary_file(copy.get()) && !has_size_limit(pid) &&
                                                    !shared_.find(id.device, id.inode) &&
                                                    kept_.path_of(pid, id.device, id.inode).empty() &&
                                                    std::ranges::none_of(entries_, [&](auto& each) {
                                                        return each.second.pid == pid && each.second.id == id;
                                                    });
    return is_possible ? std::move(copy) : UniqueFd();
}

DelegationServer::Entry* DelegationServer::find(Id id) {
    auto found = entries_.find(id);
    return found == entries_.end() ? nullptr : &found->second;
}

void DelegationServer::send(const FromHome& message) {
    body_.clear();
    codec::append(body_, message);
    auto urgent = std::holds_alternative<Grant>(message) ? Link::Priority::urgent_content : Link::Priority::urgent;
    link_.send(FrameType::delegation, 0, View(body_),
               std::holds_alternative<Data>(message) ? Link::Priority::bulk : urgent);
}

// ---- granting ----

void DelegationServer::prepare_for_exports(Thread& t, ActiveCall& active) {
    if (!setup_.hello.features.has(Feature::exports)) return;
    const auto& call = active.call;
    auto& arena = *active.arena;
    // These stop at the size that the kernel has last seen. fstat asks the mount before it misses its buffer.
    if (call.nr == SYS_sendfile || call.nr == SYS_splice || call.nr == SYS_copy_file_range)
        arena.before.push_back(op(SYS_fstat, {call.guest[call.nr == SYS_sendfile], 0}, OMX_OP_MAY_FAIL));
    auto want = wants_.find(t.tid);
    if (want == wants_.end() || want->second.call != active.from.id || want->second.directory ||
        !setup_.node_features.has(Feature::exports) || !may_delegate_to(*t.process) || !may_use_export(t, call))
        return;
    auto handle = arena.allocate(sizeof(uint64_t), alignof(uint64_t));
    if (!handle.ours) return;
    std::memset(handle.ours, 0, sizeof(uint64_t));
    uint32_t flags = OMX_OP_MAY_FAIL | (opens(call.nr) ? OMX_OP_RESULT_AS_ARG0 : 0);
    arena.after.insert(arena.after.begin(),
                       op(SYS_ioctl, {call.guest[0], files::kGetHandle, handle.theirs.value}, flags));
    handles_[t.tid] = {&arena, handle.ours};
}

void DelegationServer::before_reply(Thread& t, const ActiveCall& active, const ReplyHead& reply) {
    auto want = wants_.extract(t.tid);
    uint64_t handle = 0;
    if (auto asked = handles_.extract(t.tid); asked && asked.mapped().first == active.arena.get())
        std::memcpy(&handle, asked.mapped().second, sizeof handle);
    const auto& call = active.call;
    if (reply.restart || !session_.is_up()) return;
    if (may_take_disk_space(call.nr, call.guest)) recall_files_without_room();
    if (call.nr == SYS_lseek) lease_renewed_ = std::chrono::steady_clock::now();
    if (auto file =
            opens(call.nr) && !pipes_.empty() ? cached_id_of(t.tid, static_cast<int>(reply.result)) : std::nullopt)
        pipes_.on_opened(*file);
    if (!want || want.mapped().call != active.from.id || want.mapped().directory || reply.result < 0 ||
        entries_.size() >= kMaxDelegations)
        return;
    auto fd = opens(call.nr) ? static_cast<int>(reply.result) : static_cast<int>(call.guest[0]);
    if (handle) return grant_exported(want.mapped(), {t.process->pid, fd}, handle);
    grant(want.mapped(), {t.process->pid, fd}, call, reply.result);
}

void DelegationServer::grant(const Want& want, FileHolder holder, const HomeCall& call, int64_t result) {
    auto copy = borrow(holder);
    struct stat file{};
    if (!copy || fstat(copy.get(), &file) < 0) return;
    Entry entry{.pid = holder.pid, .number = holder.fd, .id = {file.st_dev, file.st_ino}};
    Grant grant{.id = ++last_id_, .tid = want.tid, .call = want.call, .fd = holder.fd};
    if (S_ISREG(file.st_mode)) {
        if ((!want.reads && !want.writes) || !is_ordinary_file(copy.get()) || shared_.find(file.st_dev, file.st_ino))
            return;
        // Each guard costs calls before every frame. A pool's readers of one big file save far more than that.
        constexpr off_t kBigFileBytes = 1 << 20;
        size_t guarded = 0, most_guarded = kMaxGuarded;
        for (const auto& [id, other] : entries_) {
            if (!other.file || !other.file->terms().is_guarded) continue;
            guarded++;
            if (other.id == entry.id && file.st_size > kBigFileBytes) most_guarded = 4 * kMaxGuarded;
        }
        DelegatedFile::Wishes wishes{
            .reads = want.reads,
            .writes = want.writes && !has_size_limit(holder.pid) && !kept_.has_copy(file.st_dev, file.st_ino) &&
                      SharedFiles::may_write(copy.get()) && hooks_.allows_writes(holder.pid, holder.fd),
            .offset = want.reads && want.is_exclusive,
            .guard = !opens(call.nr) && guarded < most_guarded};
        entry.file = std::make_unique<DelegatedFile>(std::move(copy), file, wishes);
        if (!grant_file(grant, entry, want, call, result)) return;
    } else {
        if (!want.writes || !want.streams || output_.holds(entry.id) || pipes_.has(entry.id) ||
            !hooks_.allows_writes(holder.pid, holder.fd))
            return;
        entry.stream = OutputStream::open(std::move(copy), file, holder.pid);
        if (!entry.stream) return;
        output_.shrink(*entry.stream);
        grant.terms = {.kind = Kind::stream, .writes = true, .bytes = entry.stream->room()};
        if (grant.terms.bytes < result) return;
    }
    send(grant);  // First, so that its recall cannot precede it.
    const auto& file_of_grant = entries_.emplace(grant.id, std::move(entry)).first->second.file;
    if (file_of_grant) name_content(grant.id, *file_of_grant);
}

// Every change of a guarded file alters its key, so the node may keep its pieces under that key.
void DelegationServer::name_content(Id id, const DelegatedFile& file) {
    const auto& terms = file.terms();
    if (!setup_.node_features.has(Feature::pieces) || !terms.is_guarded || !terms.is_read_only ||
        terms.bytes <= cache::kMaxContentBytes)
        return;
    auto key = key_of(file.fd());
    if (!key || !key->cacheable || !file.is_unchanged()) return;
    body_.clear();
    codec::append<pieces::FromHome>(body_, pieces::GuardedContent{id, pieces::ContentId::of(*key)});
    link_.send(FrameType::pieces, 0, View(body_));
}

int DelegationServer::guarded_file(Id id) {
    const auto* entry = find(id);
    return entry && !entry->is_recalled && entry->file && entry->file->terms().is_guarded ? entry->file->fd() : -1;
}

bool DelegationServer::grant_file(Grant& grant, Entry& entry, const Want& want, const HomeCall& call, int64_t result) {
    constexpr int64_t kWholeFileBytes = 64 << 10;
    const auto& terms = grant.terms = entry.file->terms();
    bool is_positional = call.nr == SYS_pread64 || call.nr == SYS_preadv;
    if (!terms.writes && terms.offset < 0 && !(terms.reads && is_positional)) return false;
    int64_t from = is_positional ? static_cast<int64_t>(call.guest[3]) + result : terms.offset;
    int64_t bytes = std::min<int64_t>({want.ahead_bytes, kMaxPieceBytes, terms.bytes - from});
    // An assembler goes back and forth in its output, and the node can follow writes only in a whole copy.
    if (call.nr == SYS_read && terms.writes && terms.bytes <= kWholeFileBytes) from = 0, bytes = terms.bytes;
    if (terms.reads && from >= 0 && bytes > 0) {
        if (!entry.file->read(from, static_cast<size_t>(bytes), data_)) return false;
        grant.data_offset = from, grant.data = data_;
        stats_.calls[SYS_read].bytes_in += data_.size();
    }
    return true;
}

void DelegationServer::grant_exported(const Want& want, FileHolder holder, uint64_t handle) {
    const auto* p = table_.process(holder.pid);
    auto file = p && may_delegate_to(*p) ? DirectlyUsedFile::of_descriptor(p->pid, p->pidfd.get(), holder.fd) : nullptr;
    if (!file) return;
    auto [id, uid, gid, flags, offset] = file->facts();
    int access = flags & O_ACCMODE;
    Grant grant{.id = ++last_id_, .tid = want.tid, .call = want.call, .fd = holder.fd};
    grant.terms = {.kind = Kind::exported,
                   .device = id.device,
                   .inode = id.inode,
                   .reads = access == O_RDONLY || access == O_RDWR,
                   .writes = (access == O_WRONLY || access == O_RDWR) && !has_size_limit(holder.pid) &&
                             hooks_.allows_writes(holder.pid, -1),
                   .appends = (flags & O_APPEND) != 0,
                   .uid = uid,
                   .gid = gid,
                   .offset = want.is_exclusive ? offset : -1};
    grant.data = std::as_bytes(std::span(&handle, 1));
    has_granted_direct_writes_ |= grant.terms.writes;
    send(grant);
    entries_.emplace(
        grant.id,
        Entry{.pid = holder.pid, .number = holder.fd, .id = id, .exported = std::move(file), .is_exported = true});
}

// ---- recalling ----

Bytes DelegationServer::due_recalls() {
    Bytes body;
    bool ends_all = (!entries_.empty() || !pipes_.empty()) && job_may_have_file_server();
    for (auto& [id, entry] : entries_) {
        if (entry.is_recalled) continue;
        if (ends_all && (entry.file || entry.stream)) {
            entry.is_recalled = true;
            codec::append<FromHome>(body, Recall{id});
            continue;
        }
        auto is_mapped = [&, file = entry.file.get(), inode = entry.id] {
            return shared_.find(inode.device, inode.inode) ||
                   (file->terms().writes && kept_.has_copy(inode.device, inode.inode));
        };
        entry.is_recalled = entry.file ? !entry.file->is_unchanged() || is_mapped()
                                       : entry.stream && (output_.holds(entry.id) || !entry.stream->is_ready());
        if (entry.is_recalled) codec::append<FromHome>(body, Recall{id});
    }
    pipes_.add_recalls(body, ends_all);
    return body;
}

void DelegationServer::recall(Id id) {
    if (!std::exchange(entries_.at(id).is_recalled, true)) send(Recall{id});
}

// The entries stay until the node returns them, because its writes still count against the job's window.
void DelegationServer::revoke(HomePid pid) {
    outlast_direct_writes();
    for (auto& [id, entry] : entries_) {
        if (entry.pid != pid) continue;
        entry.is_recalled = entry.has_failed = true;
        if (entry.file) entry.file->close();
        entry.exported.reset();
        if (entry.stream) entry.stream = std::make_shared<OutputStream>();
    }
}

// A guest must not write to an export after its end has been reported.
void DelegationServer::outlast_direct_writes() const {
    constexpr auto kLeaseOnSlowClock = files::kDirectWriteLease * 11 / 10;
    if (has_granted_direct_writes_) std::this_thread::sleep_until(lease_renewed_ + kLeaseOnSlowClock);
}

void DelegationServer::clear() {
    outlast_direct_writes();
    std::erase_if(entries_, [](auto& each) { return each.second.is_exported; });
    while (!entries_.empty()) apply(Return{entries_.begin()->first});
    pipes_.clear();
}

// ---- what the node says ----

void DelegationServer::on_frame(View body) {
    auto most = setup_.limits.queue_bytes;
    bool is_sound = codec::for_each<FromNode>(body, [&]<class Message>(const Message& message) {
        if (!std::is_same_v<Message, Want> && !std::is_same_v<Message, Return> && !std::is_same_v<Message, Seek>)
            hooks_.finish_one_way_calls();
        if (link_.kept_bytes() + output_.held_bytes() > most)
            session_.too_much("queue-bytes", most, "bytes that are not taken");
        return session_.is_up() && apply(message);
    });
    if (!session_.is_up()) return;
    is_sound ? confirm_writes() : session_.link_lost({"the node sent a delegation frame that makes no sense"});
}

// Writes to one file take the room of all others on its file system.
void DelegationServer::recall_files_without_room() {
    std::map<std::array<uint64_t, 3>, bool> has_room;
    for (const auto& [id, entry] : entries_) {
        if (entry.is_recalled || !entry.file || !entry.file->terms().writes) continue;
        auto [known, is_new] = has_room.try_emplace(entry.file->room_key());
        if (is_new) known->second = entry.file->has_room();
        if (!known->second) recall(id);
    }
}

void DelegationServer::confirm_writes() {
    if (std::ranges::any_of(written_to_, [&](Id id) { return !find(id) || find(id)->file; }))
        recall_files_without_room();
    for (auto id : std::exchange(written_to_, {})) {
        const auto* entry = find(id);
        if (entry && entry->exported) entry->exported->report_traffic();
        if (entry && entry->stream) send(Credit{id, entry->written, entry->stream->room()});
    }
}

bool DelegationServer::apply(const Want& want) {
    if (wants_.size() > table_.threads().size())
        std::erase_if(wants_, [&](auto& each) { return !table_.thread(each.first); });
    wants_[want.tid] = want;
    std::erase_if(handles_, [&](auto& each) { return each.first == want.tid || !wants_.contains(each.first); });
    return true;
}

// Nothing follows a failure, so that the file has a prefix of what was written.
bool DelegationServer::change_file(const auto& message, uint64_t window_bytes) {
    auto* entry = find(message.id);
    if (!entry || !entry->file || (window_bytes && !entry->file->terms().writes)) return false;
    int error = 0;
    if (!entry->has_failed)
        hooks_.around_call(entry->pid, as_call(entry->number, message), [&] {
            error = entry->file->apply(message);
            return error ? -error : static_cast<int64_t>(window_bytes);
        });
    if (window_bytes && has_size_limit(entry->pid)) recall(message.id);  // Another process has set one.
    if (!error) return true;
    entry->has_failed = true;
    if (entry->file->terms().writes)
        late_.note_failure(entry->pid, entry->id, link_of_descriptor(entry->file->fd()), error);
    recall(message.id);
    return true;
}

bool DelegationServer::apply(const Write& write) {
    if (write.offset > kMaxWriteOffset || !change_file(write, write.data.size())) return false;
    entries_.at(write.id).written += write.data.size();
    stats_.calls[SYS_write].bytes_out += write.data.size();
    written_to_.insert(write.id);
    return true;
}

bool DelegationServer::apply(const Seek& seek) {
    const auto* entry = find(seek.id);
    if (!entry || !entry->is_exported) return change_file(seek, 0);
    hooks_.around_call(entry->pid, as_call(entry->number, seek),
                       [&] { return entry->exported ? entry->exported->seek(seek.distance) : 0; });
    return true;
}

bool DelegationServer::apply(const DirectBytes& moved) {
    auto* entry = find(moved.id);
    if (!entry || !entry->is_exported) return false;
    if (entry->exported) entry->exported->count(moved.bytes), written_to_.insert(moved.id);
    return true;
}

bool DelegationServer::apply(const StreamWrite& write) {
    auto* entry = find(write.id);
    if (!entry || !entry->stream || write.data.empty()) return false;
    output_.write(entry->stream, {entry->pid, write.tid}, write.data);
    entry->written += write.data.size();
    stats_.calls[SYS_write].bytes_out += write.data.size();
    written_to_.insert(write.id);
    return true;
}

// After an error the guest's own read comes here, and gets the kernel's answer.
bool DelegationServer::apply(const Fetch& fetch) {
    const auto* entry = find(fetch.id);
    if (!entry || !entry->file || !entry->file->terms().reads || fetch.bytes > kMaxPieceBytes) return false;
    if (entry->is_recalled || !entry->file->read(fetch.offset, fetch.bytes, data_)) return recall(fetch.id), true;
    stats_.calls[SYS_read].bytes_in += data_.size();
    send(Data{fetch.id, fetch.offset, data_});
    return true;
}

bool DelegationServer::apply(const WaitNotice& notice) {
    const auto* entry = find(notice.id);
    if (auto* p = entry ? table_.process(entry->pid) : nullptr)
        p->calls++, stats_.link_times.note_exchange(p->pid, monotonic_seconds());
    stats_.round_trips++;
    return entry != nullptr;
}

bool DelegationServer::apply(const Return& returned) {
    auto node = entries_.extract(returned.id);
    if (!node) return false;
    auto& entry = node.mapped();
    if (entry.exported) entry.exported->when_closed(late_.hold_up_closes(entry.pid, entry.id));
    if (!entry.file || !entry.file->terms().writes) return true;
    auto path = link_of_descriptor(entry.file->fd());
    if (int error = entry.file->close(); error && !entry.has_failed)
        late_.note_failure(entry.pid, entry.id, path, error);
    return true;
}

bool DelegationServer::apply(const WantHolders& want) {
    const auto* t = table_.thread(want.tid);
    if (!t) return true;
    const FileHolder holder{t->process->pid, want.fd};
    auto copy = borrow_unless_inherited(holder);
    struct stat file{};
    if (!copy || fstat(copy.get(), &file) < 0) return true;
    if (S_ISFIFO(file.st_mode) && setup_.node_features.has(Feature::local_pipes)) {
        copy.reset();
        pipes_.offer(holder, want.asked);
    } else if (is_confinable(copy.get()) && setup_.node_features.has(Feature::found_files)) {
        wanted_searches_[holder.pid] = want;
        if (scan_.is_affordable()) confine_unshared_files();
    }
    return true;
}

// Whether the deputy has the descriptors that the node knows of, and gets no other while we are busy.
bool DelegationServer::has_settled_descriptors(HomePid pid) const {
    auto may_get_descriptor = [](const auto& each) {
        const auto& call = each.second->call;
        if (!call.has_guest_call()) return false;
        const auto nr = call.active()->call.nr;
        return nr == SYS_recvmsg || nr == SYS_recvmmsg || nr == SYS_pidfd_getfd;
    };
    const auto* p = table_.process(pid);
    return p && !hooks_.has_deferred_calls() && std::ranges::none_of(p->threads, may_get_descriptor);
}

// One search serves all guests that have asked since the last one, and their other files as far as there is room.
void DelegationServer::confine_unshared_files() {
    constexpr size_t kMostCopies = 256;
    const auto wants = std::exchange(wanted_searches_, {});
    UnsharedFiles files(scan_, hooks_.is_in_job);
    for (const auto& [pid, want] : wants) {
        if (!has_settled_descriptors(pid)) continue;
        std::vector<int> numbers;
        for (const auto& [name, number] : descriptors_unless_locked(HomeTid(pid.value)))
            if (name.starts_with('/')) numbers.push_back(number);
        std::ranges::sort(numbers, {}, [wanted = want.fd](int number) { return std::pair(number < wanted, number); });
        numbers.resize(std::min(numbers.size(), std::max<size_t>(1, kMostCopies / wants.size())));
        for (int number : numbers)
            if (auto copy = borrow_unless_inherited({pid, number}); copy && is_confinable(copy.get()))
                files.add({{pid, number}, std::move(copy)});
    }
    for (const auto& [holder, copy] : std::move(files).search()) {
        const auto& want = wants.at(holder.pid);
        send(Confined{want.tid, holder.fd, want.asked, fcntl(copy.get(), F_GETFL)});
    }
}

}  // namespace omx
