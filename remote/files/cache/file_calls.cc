#include "remote/files/cache/file_calls.h"

#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "protocol/base/dirents.h"
#include "protocol/base/file_systems.h"
#include "protocol/metadata/container_paths.h"
#include "protocol/syscalls/written_runs.h"
#include "remote/base/debug.h"
#include "remote/files/cache/descriptor_calls.h"
#include "remote/files/cache/metadata_cache.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr int kLargeFile = 0100000;  // The kernel adds it to every open. The C library's O_LARGEFILE is 0.

bool is_opening(uint32_t nr) { return nr == SYS_openat || nr == SYS_open; }
int flags_of_open(const GuestCall& call) { return static_cast<int>(call.args[call.nr == SYS_openat ? 2 : 1]); }
int descriptor_in(const GuestCall& call, size_t index = 0) { return static_cast<int>(call.args[index]); }

CallOutcome outcome_of(std::optional<int64_t> result) { return result ? CallOutcome::done(*result) : CallOutcome(); }

// Such a mapping cannot tell the file from its content, and home allows it to whoever may read the file.
bool is_plain_mapping(const CallArgs& args, const CachedFile& file) {
    constexpr uint64_t kUnusual = MAP_ANONYMOUS | MAP_LOCKED | MAP_GROWSDOWN | MAP_HUGETLB;
    return (args[3] & MAP_TYPE) == MAP_PRIVATE && !(args[3] & kUnusual) && args[5] < file.size() &&
           (file.traits.may_execute || !(args[2] & PROT_EXEC));
}

// Home has to see a mapping of data, because it may have to keep the lock of its open file.
bool is_of_code_or_system(const CallArgs& args, const CachedFile& file) {
    auto path = inner_path_of(file.path);
    return (args[2] & PROT_EXEC) || (args[3] & MAP_DENYWRITE) || is_system_path(path) || path == "/etc/ld.so.cache";
}

bool is_dev_null(const OpenFile& file) { return file.cached && cache::is_dev_null(file.cached->facts); }

bool is_in_image(const OpenFile& file) { return file.cached && (file.cached->pin & kImagePin); }

bool is_empty_path(GuestThread& t, uint64_t address) {
    char first = 1;
    return read_object(t.process->memory, address, first) && first == 0;
}

}  // namespace

bool FileCalls::is_current(Thread& t, const OpenFile& file) {
    if (!file.cached || !file.cached->is_valid) return false;
    const auto& snapshot = file.cached->snapshot;
    if (snapshot) return guests_.may_use(*t.process, *snapshot);
    guests_.note_use_of_names(t);
    return true;
}

CallOutcome FileCalls::open(Thread& t, const GuestCall& call, PinId pin) {
    constexpr int kHarmless = O_CLOEXEC | O_NOCTTY | O_NONBLOCK | O_NOFOLLOW | O_DIRECTORY | kLargeFile;
    auto cached = files_.find(pin);
    int flags = flags_of_open(call);
    if (!cached || (flags & ~kHarmless)) return {};
    // Home lets the calls of other processes overtake those on an image, which a process that shares memory could tell.
    if ((pin & kImagePin) && !is_alone(*t.process)) return {};
    if ((flags & O_DIRECTORY) && !cached->is_directory()) return CallOutcome::done(-ENOTDIR);
    auto fd = descriptors_.next_number(t);
    if (!fd) return {};
    add_open_file(t, std::move(cached), *fd, flags);
    return CallOutcome::done(*fd);
}

void FileCalls::add_open_file(Thread& t, CachedFiles::File cached, int fd, int flags) {
    auto file = std::make_shared<OpenFile>();
    file->type = cached->facts.st_mode & S_IFMT;
    file->closes_safely = file->is_plain = file->is_confined = file->is_pinned = true;
    file->flags = (flags & ~(O_CLOEXEC | O_NOCTTY)) | kLargeFile;
    file->offset = 0;
    if (cached->is_directory()) file->path = cached->path, file->moves = metadata_.moves();
    file->cached = std::move(cached);
    one_way_.tell_later({.tid = t.tid,
                         .nr = SYS_openat,
                         .args = {file->cached->pin, 0, static_cast<uint64_t>(flags), 0, 0, static_cast<uint64_t>(fd)},
                         .subject = file->serial,
                         .patience = OneWayCall::kPatienceOfOpens});
    t.told++;
    t.process->descriptors->put(fd, {.file = std::move(file), .closes_on_exec = (flags & O_CLOEXEC) != 0});
}

CallOutcome FileCalls::give_facts(Thread& t, const OpenFile& file, uint64_t to) {
    bool is_given =
        is_current(t, file) && !file.cached->was_read && write_object(t.process->memory, to, file.cached->facts);
    return is_given ? CallOutcome::done(0) : CallOutcome();
}

CallOutcome FileCalls::give_statx(Thread& t, const OpenFile& file, const CallArgs& args) {
    auto flags = static_cast<uint32_t>(args[2]), wanted = static_cast<uint32_t>(args[3]);
    if (!(flags & AT_EMPTY_PATH) || !StatxExtras::can_answer(flags, wanted) || !is_empty_path(t, args[1]) ||
        !is_current(t, file))
        return {};
    const auto& cached = *file.cached;
    bool is_given = cached.extras && !cached.was_read &&
                    write_object(t.process->memory, args[4], cached.extras->answer(cached.facts, wanted));
    return is_given ? CallOutcome::done(0) : CallOutcome();
}

void FileCalls::tell_offset(Thread& t, const GuestCall& call, const OpenFile& file, int64_t offset) {
    one_way_.tell_latest({.tid = t.tid,
                          .nr = SYS_lseek,
                          .args = {call.args[0], static_cast<uint64_t>(offset), SEEK_SET},
                          .subject = file.serial});
}

bool FileCalls::has_mappable(OpenFile& file) {
    if (!file.mappable) file.mappable = contents_.use(file.cached->key());
    return file.mappable != nullptr;
}

CallOutcome FileCalls::read(Thread& t, const GuestCall& call, OpenFile& file) {
    auto transfer = GuestTransfer::of(t, call, cache::kMaxContentBytes * 2);
    if (!transfer || file.type != S_IFREG || !file.offset || !is_current(t, file)) return {};
    auto& cached = *file.cached;
    auto from = static_cast<uint64_t>(transfer->offset.value_or(*file.offset));
    uint64_t end = std::min(from + transfer->bytes, cached.size());
    View data;
    if (from < end && !cached.has(end)) {
        // A loader reads a library's headers before it maps it.
        if (end <= cache::kHeadBytes && cached.path.contains(".so") && !is_in_image(file) && has_mappable(file)) {
            scratch_.resize(end - from);
            if (pread(file.mappable->get(), scratch_.data(), scratch_.size(), static_cast<off_t>(from)) !=
                std::ssize(scratch_))
                return {};
            data = scratch_;
        } else {
            files_.load(file.cached, end, {cached.pin, t.tid, descriptor_in(call)});
            if (!cached.has(end))
                return cached.state == CachedFile::State::fetching ? CallOutcome::wait() : CallOutcome();
        }
    }
    if (from < end && data.empty()) data = View(cached.content).subspan(from, end - from);
    if (!transfer->scatter(t, std::span(&data, 1))) return {};
    auto bytes = std::ssize(data);
    if (bytes && !transfer->offset) tell_offset(t, call, file, *file.offset += bytes);
    files_.note_use(cached);
    return CallOutcome::done(bytes);
}

CallOutcome FileCalls::list(Thread& t, const GuestCall& call, OpenFile& file) {
    if (file.type != S_IFDIR || !file.offset || !is_current(t, file)) return {};
    View entries(file.cached->content);
    if (entries.empty() || std::cmp_greater(*file.offset, entries.size())) return {};
    auto rest = entries.subspan(static_cast<size_t>(*file.offset));
    size_t bytes = 0;
    uint64_t next = 0;
    const auto room = static_cast<int32_t>(call.args[2]);
    for (auto entry = entry_at(rest, 0); entry.bytes && std::cmp_less_equal(bytes + entry.bytes, room);
         entry = entry_at(rest, bytes))
        bytes += entry.bytes, next = entry.next;
    std::vector<MemoryPiece> pieces;
    for (auto run : written_runs(WrittenBytes::dirents, rest.first(bytes)))
        pieces.push_back({.to = GuestAddr(call.args[1] + run.offset), .bytes = rest.subspan(run.offset, run.bytes)});
    if ((bytes == 0 && !rest.empty()) || t.process->memory.write_pieces(pieces) != pieces.size()) return {};
    if (*file.offset == 0 && !is_system_path(inner_path_of(file.cached->path)))
        one_way_.tell_message(cache::NoteListed{{file.cached->pin, t.tid, descriptor_in(call)}});
    *file.offset += static_cast<int64_t>(bytes);
    if (bytes) tell_offset(t, call, file, static_cast<int64_t>(next));
    // This is the last offset on btrfs. The call that finds the end moves it once more, so home has to make that call.
    if (next == INT32_MAX) file.offset.reset();
    files_.note_use(*file.cached);
    return CallOutcome::done(static_cast<int64_t>(bytes));
}

CallOutcome FileCalls::seek(Thread& t, const GuestCall& call, OpenFile& file) {
    auto distance = static_cast<int64_t>(call.args[1]);
    auto whence = static_cast<uint32_t>(call.args[2]);
    if (file.type == S_IFIFO && whence <= SEEK_END) return CallOutcome::done(-ESPIPE);
    if (is_dev_null(file) && whence <= SEEK_END) return CallOutcome::done(0);
    if (!file.offset || !file.cached || whence > SEEK_END) return {};
    if (file.type == S_IFDIR && (distance != 0 || whence != SEEK_SET)) return {};
    if (whence == SEEK_END && !is_current(t, file)) return {};
    auto size = static_cast<int64_t>(file.cached->size());
    int64_t target = whence == SEEK_SET ? 0 : whence == SEEK_CUR ? *file.offset : size;
    if (__builtin_add_overflow(target, distance, &target) || target < 0 || target > size) return {};
    // On btrfs, a directory's open file shows newer entries only after a seek.
    if (target != *file.offset || file.type == S_IFDIR) tell_offset(t, call, file, target);
    file.offset = target;
    return CallOutcome::done(target);
}

CallOutcome FileCalls::on_descriptor(Thread& t, const GuestCall& call) {
    auto& table = *t.process->descriptors;
    auto* file = table.file(descriptor_in(call));
    if (!file) return {};
    if (is_in_image(*file) && !is_alone(*t.process)) return file->closes_safely = false, CallOutcome();
    const auto& args = call.args;
    switch (call.nr) {
        case SYS_fstat:
            return give_facts(t, *file, args[1]);
        case SYS_newfstatat:
            return args[3] == AT_EMPTY_PATH && is_empty_path(t, args[1]) ? give_facts(t, *file, args[2])
                                                                         : CallOutcome();
        case SYS_statx:
            return give_statx(t, *file, args);
        case SYS_read:
        case SYS_readv:
        case SYS_pread64:
        case SYS_preadv:
            return read(t, call, *file);
        case SYS_getdents64:
            return list(t, call, *file);
        case SYS_lseek:
            return seek(t, call, *file);
        case SYS_ioctl:
            return effect_of_ioctl(args) == Effect::asks_terminal &&
                           (file->is_plain || file->type == S_IFIFO || is_dev_null(*file))
                       ? CallOutcome::done(-ENOTTY)
                       : CallOutcome();
        case SYS_fadvise64:
            return file->is_plain && args[3] <= POSIX_FADV_SEQUENTIAL && static_cast<int64_t>(args[2]) >= 0
                       ? CallOutcome::done(0)
                       : CallOutcome();
        case SYS_epoll_ctl: {  // Go tries that with every file. The kernel reads the event first.
            const auto* target = table.file(descriptor_in(call, 2));
            epoll_event event{};
            bool is_refused = args[1] == EPOLL_CTL_ADD && target && target->is_plain;
            return is_refused && file->is_epoll && read_object(t.process->memory, args[3], event)
                       ? CallOutcome::done(-EPERM)
                       : CallOutcome();
        }
        default: {
            auto result = descriptors_.serve(t, call);
            if (result) hooks_.tell_stores(*t.process);
            return outcome_of(result);
        }
    }
}

bool FileCalls::maps(Thread& t, const GuestCall& call) {
    auto& p = *t.process;
    int fd = descriptor_in(call, 4);
    auto* descriptor = p.descriptors->find(fd);
    auto* file = p.descriptors->file(fd);
    // Another thread may put something else at that number before the kernel maps it.
    if (!file || file->type != S_IFREG || !file->offset || p.threads.size() > 1 || !is_current(t, *file)) return false;
    if (!is_of_code_or_system(call.args, *file->cached)) return false;
    if (is_in_image(*file) || !is_plain_mapping(call.args, *file->cached) || !has_mappable(*file)) return false;
    const bool folds_with_code = p.folds_cpus && (call.args[2] & PROT_EXEC);
    if (folds_with_code && setup_.numbering->needs_real_numbers(file->mappable->get(), call.args[5], call.args[1]))
        return false;
    if (!descriptor->is_installed) {
        if (!p.listener->install(call.notification, file->mappable->get(), fd)) return false;
        descriptor->is_installed = true;
        p.installed->insert(fd);
        one_way_.tell_message(cache::NoteMapped{{file->cached->pin, t.tid, fd}, file->cached->facts});
        files_.note_use(*file->cached);
    }
    t.maps_file = {file->cached->facts.st_dev, file->cached->facts.st_ino};
    one_way_.count_lookups(call.nr);
    p.listener->proceed(call.notification);
    return true;
}

CallOutcome FileCalls::attempt(Thread& t, const GuestCall& call) {
    t.process->memory.through(t.tid);
    auto looked = metadata_.look_up(t, call.nr, call.args);
    if (looked.result) return CallOutcome::done(*looked.result);
    if (!has_own_table(*t.process)) return {};
    return is_opening(call.nr) ? open(t, call, looked.pin) : on_descriptor(t, call);
}

// That read asks for read-ahead, which comes without the offset if another read crosses the grant. Home's kernel would
// make the reads one after the other anyway.
bool FileCalls::waits_for_first_read(Thread& t, const GuestCall& call) {
    first_readers_.erase(t.tid);
    auto& p = *t.process;
    int fd = descriptor_in(call);
    if (call.nr != SYS_read || p.threads.size() == 1 || !has_own_table(p)) return false;
    const auto* file = p.descriptors->file(fd);
    if (!file || file->type != S_IFREG || !file->is_plain) return false;
    if (file->offset && call.args[2] <= delegation::kMaxTransferBytes) first_readers_.insert(t.tid);
    auto first = std::ranges::find_if(first_readers_, [&](HomeTid tid) {
        const auto* other = guests_.thread(tid);
        return other && other->process == &p && other->call.is_pending() && other->call.current().nr == SYS_read &&
               descriptor_in(other->call.current()) == fd;
    });
    if (first == first_readers_.end()) return false;
    waiting_.push_back({{t.tid, call}, nullptr, *first});
    return true;
}

void FileCalls::restart_waiting(const std::function<bool(const Waiting&, const Thread&)>& is_due) {
    std::erase_if(waiting_, [&](const Waiting& each) {
        auto* t = guests_.thread(each.parked.tid);
        if (t && !is_due(each, *t)) return false;
        if (t && t->process->listener->valid(each.parked.call.notification)) hooks_.restart(*t, each.parked.call);
        return true;
    });
}

bool FileCalls::serves(Thread& t, const GuestCall& call) {
    auto& p = *t.process;
    if (call.nr == SYS_mmap) return has_own_table(p) && maps(t, call);
    auto outcome = attempt(t, call);
    if (outcome.kind == CallOutcome::Kind::forward) return waits_for_first_read(t, call);
    if (outcome.kind == CallOutcome::Kind::wait) {
        waiting_.push_back({{t.tid, call}, p.descriptors->file(descriptor_in(call))->cached, HomeTid()});
        one_way_.tell_the_rest();
        return true;
    }
    OMX_DEBUG("{}: {} = {}, cached", t.tid.value, call_name(call.nr), outcome.result);
    one_way_.count_lookups(call.nr);
    t.made_again = {};
    hooks_.before_answer(t, call);
    p.listener->answer(call.notification, outcome.result);
    return true;
}

bool FileCalls::replay(Thread& t, const omx_record& record) {
    auto& table = *t.process->descriptors;
    if (record.nr == SYS_openat) {
        auto cached = files_.find(static_cast<PinId>(record.place));
        if (!cached || table.lowest_free() != record.fd) return false;
        return add_open_file(t, std::move(cached), record.fd, static_cast<int>(record.amount)), true;
    }
    auto* file = table.file(record.fd);
    GuestCall call{.nr = record.nr, .args = {static_cast<uint64_t>(record.fd)}};
    if (!file || !file->cached || !file->offset || record.place < 0) return false;
    if (record.nr == SYS_close) return descriptors_.close(t, call).has_value();
    if (std::exchange(file->offset, record.place) != record.place) tell_offset(t, call, *file, record.place);
    if (record.nr != SYS_lseek) files_.note_use(*file->cached);
    return true;
}

void FileCalls::on_content(const cache::FileContent& content) {
    auto file = files_.on_content(content);
    auto others = std::ranges::stable_partition(waiting_, [&](auto& each) { return each.file != file; });
    std::vector<Waiting> ready(others.begin(), others.end());
    waiting_.erase(others.begin(), others.end());
    for (const auto& [parked, wanted, reader] : ready) {
        auto* t = guests_.thread(parked.tid);
        if (t && t->process->listener->valid(parked.call.notification) && !serves(*t, parked.call))
            hooks_.restart(*t, parked.call);
    }
}

void FileCalls::describe(Thread& t, const GuestCall& call, OpenFile& file, const cache::Opened& opened) {
    file.type = opened.facts.st_mode & S_IFMT;
    file.is_plain = opened.is_plain;
    file.closes_safely = opened.closes_safely;
    file.flags = opened.flags;
    if (!opened.pin && guests_.late_changes().crosses(opened.facts.st_ino, call.since)) return;
    file.cached = files_.on_opened(opened, t.process->knows);
    if (!file.cached) return;
    file.is_pinned = opened.pin != 0;
    if (opened.is_plain && opens_only_to_read(static_cast<uint64_t>(flags_of_open(call)))) file.offset = 0;
    if (file.cached->is_directory()) file.path = file.cached->path, file.moves = metadata_.moves();
}

bool FileCalls::on_reply(Thread& t, const GuestCall& call, const Reply& reply) {
    auto& p = *t.process;
    auto* made = descriptors_.on_reply(t, call, reply.head);
    if (first_readers_.erase(t.tid)) restart_waiting([&](auto& each, auto&) { return each.reader == t.tid; });
    if (changed_by(call.nr) == Changes::rights && !reply.head.restart) p.may_tell = false;
    p.may_tell |= reply.head.may_tell;
    if (reply.head.restart || reply.head.result < 0) return true;
    // A program may look for holes before it reads.
    if (call.nr == SYS_lseek && !call.both && p.threads.size() == 1 && p.descriptors->is_sole(descriptor_in(call))) {
        auto& file = *p.descriptors->file(descriptor_in(call));
        if (file.type == S_IFREG && file.is_pinned) file.offset = reply.head.result;
    }
    if (!is_opening(call.nr) || reply.attachment.empty()) return true;
    Reader in(reply.attachment);
    cache::Opened opened;
    codec::get(in, opened);
    std::optional<StatxExtras> extras;
    if (in.left() > 0) codec::get(in, extras.emplace());
    if (!in.finished() || opened.facts.st_size < 0) return false;
    if (made) describe(t, call, *made, opened);
    if (made && made->cached && !opened.pin) made->cached->extras = extras;
    return true;
}

void FileCalls::join(GuestRegistry& registry) {
    const auto quiesce = [this](Process& p, const MigrationState&) {
        restart_waiting([&](auto&, auto& t) { return t.process == &p; });
        return Status();
    };
    const auto forget = [this](Process&, ProgramEnd) {
        std::erase_if(first_readers_, [&](HomeTid tid) { return !guests_.thread(tid); });
    };
    registry.add({.quiesce = quiesce, .forget = forget});
}

}  // namespace omx
