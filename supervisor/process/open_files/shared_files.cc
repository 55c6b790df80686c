#include "supervisor/process/open_files/shared_files.h"

#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <algorithm>

#include "loader/dump/capture.h"
#include "loader/dump/original_files.h"
#include "protocol/base/file_systems.h"
#include "supervisor/base/os/bus_guard.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/open_files/file_holders.h"
#include "supervisor/base/os/silent_read.h"

namespace omx {

namespace {
constexpr size_t kMostFiles = 128, kMostBytes = 4 * kMaxSharedBytes, kMostPassed = 1 << 16;
constexpr const char* kLargeHasChanged = "a large shared mapping of it has been changed at home";
constexpr const char* kComingHome = "a file mapped shared is coming home";
constexpr const char* kNoLease = "a file that it maps shared is open more than once, or is another user's";

bool is_memfd(int fd) { return link_of_descriptor(fd).starts_with("/memfd:"); }

bool has_name(int fd) {
    struct stat st;
    return fstat(fd, &st) < 0 || st.st_nlink > 0;
}
}  // namespace

bool SharedFiles::one_page_cache(int fd) { return file_system_of(fd).has_one_page_cache; }

// Sealed memory can be mapped by a descriptor for writing, and never written.
bool SharedFiles::may_write(int fd) {
    int seals = fcntl(fd, F_GET_SEALS);
    bool sealed = seals > 0 && (seals & (F_SEAL_WRITE | F_SEAL_FUTURE_WRITE));
    return (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY && !sealed;
}

namespace {
std::byte* map(int fd, size_t bytes, bool writable) {
    void* p = mmap(nullptr, bytes, PROT_READ | (writable ? PROT_WRITE : 0), MAP_SHARED, fd, 0);
    if (p == MAP_FAILED) return nullptr;
    madvise(p, bytes, MADV_DONTFORK);             // A supervisor that is split off would keep the file open for ever.
    return static_cast<std::byte*>(p);
}

// A memfd's file system has no size.
bool has_space_for_holes(int fd, const struct stat& st) {
    struct statfs fs;
    return fstatfs(fd, &fs) == 0 && (fs.f_blocks == 0 || st.st_size - st.st_blocks * 512 <= static_cast<int64_t>(fs.f_bavail) * fs.f_bsize);
}

// Up to `bytes` of it, as far as it is there.
Bytes content_of(const SharedFiles::File& f, size_t bytes) {
    Bytes content(std::min(bytes, kMaxSharedBytes));
    auto n = read_silently(f.fd.get(), 0, View(f.memory, kMaxSharedBytes), content);
    content.resize(static_cast<size_t>(std::max<ssize_t>(n, 0)));
    return content;
}
}  // namespace

SharedFiles::File::~File() {
    if (memory) munmap(memory, mapped_bytes());
}

SharedFiles::File* SharedFiles::find(uint64_t handle) {
    auto it = files_.find(handle);
    return it == files_.end() ? nullptr : it->second.get();
}

SharedFiles::File* SharedFiles::find(uint64_t device, uint64_t inode) {
    auto it = std::ranges::find_if(files_, [&](auto& f) {
        return f.second->device == device && f.second->inode == inode;
    });
    return it == files_.end() ? nullptr : it->second.get();
}

bool SharedFiles::has_room_for(uint64_t bytes) const {
    if (bytes > kMaxSharedBytes) bytes = 0;                        // the node decides on those
    for (auto& [handle, f] : files_) bytes += f->twin.size();
    return files_.size() < kMostFiles && bytes <= kMostBytes;
}

void SharedFiles::check_large(File& f, Link& link) {
    auto now = key_of(f.fd.get()).value_or(FileKey());
    if (now.bytes != f.large_bytes || now.mtime_ns != f.mtime_ns) recall(f, link, kLargeHasChanged);
}

// Without events only the time shows a guest's write, and one in the same clock tick would leave it as it is.
void SharedFiles::note_time(File& f) {
    struct stat st;
    if (!f.tells_changes && fstat(f.fd.get(), &st) == 0 && st.st_mtim.tv_nsec > 0) {
        const timespec earlier[] = {{0, UTIME_OMIT}, {st.st_mtim.tv_sec, st.st_mtim.tv_nsec - 1}};
        futimens(f.fd.get(), earlier);
    }
    f.mtime_ns = key_of(f.fd.get()).value_or(FileKey()).mtime_ns;
}

Result<SharedFiles::File*> SharedFiles::share(HomePid user, UniqueFd file, uint64_t& next_handle, Features features) {
    struct stat st;
    if (fstat(file.get(), &st) < 0 || !S_ISREG(st.st_mode)) return fail("only a file can be shared with a node");
    if (!one_page_cache(file.get())) return fail("a file of such a file system can't be shared with a node");
    auto large_bytes = static_cast<uint64_t>(st.st_size) > kMaxSharedBytes ? static_cast<uint64_t>(st.st_size) : 0;
    if (large_bytes && !features.has(Feature::large_mappings))
        return fail(fmt::format("a file mapped shared of more than {} KiB can't be on two machines at once",
                                kMaxSharedBytes >> 10));
    bool writable = may_write(file.get());
    auto known = find(st.st_dev, st.st_ino);
    if (!known && !has_room_for(static_cast<uint64_t>(st.st_size)))
        return fail("more files mapped shared than a node may have at once");
    // No lease keeps others out of a file without a name, so only an event shows that it has been opened.
    if (!known && !has_name(file.get()) && !events_.has_room())
        return fail("no inotify watch is left for a file that it maps shared; raise the limits in fs.inotify");
    // A process at home may have changed it since the node's copy was made, which no event reports.
    bool is_outdated = known && known->grants && !is_guest_(user);
    if (known && (known->over || is_outdated || known->large_bytes != large_bytes)) return fail(kComingHome);
    if (writable && !has_space_for_holes(file.get(), st)) return fail("a file mapped shared may not fit on its disk");
    auto fresh = std::make_unique<File>();
    auto& f = known ? *known : *fresh;
    if (!known || (writable && !known->writable)) {
        if (f.lease) return fail(kNoLease);
        f.large_bytes = large_bytes;
        OMX_TRY(replace_descriptor(f, std::move(file)));
    }
    f.users.insert(user);
    if (known) return known;
    f.handle = next_handle++, f.device = st.st_dev, f.inode = st.st_ino;
    if (!large_bytes) f.twin.resize(static_cast<size_t>(st.st_size));
    watch(f);
    if (large_bytes) note_time(f);
    files_.emplace(f.handle, std::move(fresh));
    return &f;
}

Status SharedFiles::replace_descriptor(File& f, UniqueFd file) {
    bool writable = may_write(file.get());
    auto memory = map(file.get(), f.mapped_bytes(), writable);
    if (!memory) return fail_errno("mmap of a shared file");
    if (f.memory) munmap(f.memory, f.mapped_bytes());
    f.memory = memory, f.fd = std::move(file), f.writable = writable;
    return {};
}

// ---- who may use it ----

std::string SharedFiles::obstacle_to(int file, const std::vector<HomePid>& leaving) const {
    struct stat st{};
    if (fstat(file, &st) < 0 || passed_.size() >= kMostPassed || passed_.contains({st.st_dev, st.st_ino}))
        return "a descriptor of a file that it maps shared has been sent to another process";
    return find_other_user(file, [&](HomePid pid) { return is_guest_(pid) || std::ranges::count(leaving, pid); });
}

// A mapping whose descriptor is closed prevents a lease, but a process that leaves alone can replace it
// (supervisor/files/mappings/remap.h).
std::string SharedFiles::why_not_exclusive(int file, HomePid user, const std::vector<HomePid>& leaving) const {
    if (!one_page_cache(file)) return "a file of such a file system can't be shared with a node";
    if (auto obstacle = obstacle_to(file, leaving); !obstacle.empty()) return obstacle;
    int refusal = has_name(file) ? try_lease(file, F_WRLCK) : 0;
    bool can_remap = refusal == EAGAIN && leaving.size() == 1 && !has_descriptor_of(HomeTid(user.value), file);
    return refusal == 0 || can_remap ? "" : kNoLease;
}

// The lease comes first, so that nobody can begin to use the file behind the search. A file without a name cannot be
// opened, but gets a lease where it can, because linkat may name it.
Status SharedFiles::make_exclusive(File& f, const std::vector<HomePid>& leaving) {
    auto is_here = [&](HomePid pid) { return is_guest_(pid) || std::ranges::count(leaving, pid); };
    if (f.over || (f.lease && f.lease->state() != FileLease::State::held) || !std::ranges::all_of(f.users, is_here))
        return fail(kComingHome);
    if (f.grants) return {};
    if (!f.lease && !is_memfd(f.fd.get())) f.lease = FileLease::take(f.fd.get(), F_WRLCK);
    if (auto obstacle = obstacle_to(f.fd.get(), leaving); !obstacle.empty()) return fail(std::move(obstacle));
    return f.lease || !has_name(f.fd.get()) ? Status() : fail(kNoLease);
}

void SharedFiles::note_passed(const struct stat& st) {
    if (S_ISREG(st.st_mode) && passed_.size() < kMostPassed) passed_.emplace(st.st_dev, st.st_ino);
}

void SharedFiles::inherit(HomePid parent, HomePid child) {
    for (auto& [handle, f] : files_)
        if (f->users.contains(parent)) f->users.insert(child);
}

void SharedFiles::forget_user(HomePid pid) {
    for (auto& [handle, f] : files_) f->users.erase(pid);
}

void SharedFiles::abandon_user(HomePid pid) {
    for (auto& [handle, f] : files_) {
        if (!f->users.erase(pid) || !f->users.empty()) continue;
        munmap(std::exchange(f->memory, nullptr), f->mapped_bytes());
        events_.remove_watch(std::exchange(f->watch, -1));
        f->lease.reset(), f->fd.reset();
        f->inode = 0, f->over = true;
        hooks_.on_released();
    }
}

std::vector<SharedFiles::File*> SharedFiles::used_by(HomePid pid, HomeTid through) {
    std::vector<File*> used;
    // Nothing is known of the descriptors of a non-dumpable process.
    bool is_hidden = !files_.empty() && access(fmt::format("/proc/{}/fd", through.value).c_str(), R_OK) < 0;
    for (auto& [handle, f] : files_)
        if (!f->is_abandoned() && (is_hidden || f->users.contains(pid) || has_descriptor_of(through, f->fd.get())))
            used.push_back(f.get());
    return used;
}

// ---- its content ----

ArrivalFrame::Shared SharedFiles::grant(File& f, bool writable) {
    if (f.grants++ == 0 && !f.large_bytes) {
        Bytes content;
        if (struct stat st; fstat(f.fd.get(), &st) == 0) content = content_of(f, static_cast<size_t>(st.st_size));
        f.twin = Twin(View(content));
    }
    f.being_granted = true;
    FileKey key{.handle = f.handle, .device = f.device, .inode = f.inode, .bytes = f.large_bytes + f.twin.size(), .mtime_ns = 0,
                .ctime_ns = 0, .cacheable = false};
    return {key, {writable, f.grants, f.number, f.twin.bytes()}};
}

// Since the node was last told. If so, `now` is its content.
bool SharedFiles::file_has_changed(File& f, Link& link, Bytes& now) {
    struct stat st;
    if (fstat(f.fd.get(), &st) < 0) return false;
    auto size = static_cast<size_t>(st.st_size);
    if (size > kMaxSharedBytes) {
        recall(f, link, "a file that it has mapped shared has grown too big to be on two machines at once");
        return false;
    }
    bool same = size == f.twin.size();
    if (same && touch_mapped([&] { same = f.twin.same(f.memory); }) && same) return false;
    now = content_of(f, size);
    return true;
}

// A guest that has changed a file by a call has had an event put here before that call was over.
void SharedFiles::tell(Link& link) {
    on_events(link);
    bool has_changes = std::exchange(has_changes_, false);
    for (auto& [handle, file] : files_) {
        auto& f = *file;
        has_changes_ |= has_changes && f.being_granted;
        if (f.grants == 0 || f.being_granted || f.over) continue;
        if (f.large_bytes) check_large(f, link);
        Bytes now;
        if (f.large_bytes || (!has_changes && f.tells_changes) || !file_has_changed(f, link, now)) continue;
        f.twin.resize(now.size());
        SharedFrame news{.handle = f.handle, .number = ++f.number, .bytes = now.size(),
                         .changes = f.twin.take(View(now))};
        f.changed_in.resize(std::max(f.changed_in.size(), now.size()));
        for (auto& c : news.changes) std::fill_n(f.changed_in.begin() + c.offset, c.data.size(), f.number);
        link.send(FrameType::shared, 0, news);
    }
}

// The kernel ends a lease that is not given up in time, as during an outage. That is harmless if whoever opened the
// file has closed it again unchanged.
Status SharedFiles::may_store(File& f) {
    if (!f.lease || f.lease->state() != FileLease::State::expired) return {};
    bool is_unchanged = f.lease->renew();
    auto now = key_of(f.fd.get()).value_or(FileKey());
    is_unchanged &= f.large_bytes ? now.bytes == f.large_bytes && now.mtime_ns == f.mtime_ns
                                  : now.bytes == f.twin.size() && std::ranges::equal(content_of(f, now.bytes), f.twin.bytes());
    if (is_unchanged) return {};
    return fail(fmt::format("its stores to {} come too late, because another process has begun to use that file",
                            link_of_descriptor(f.fd.get())));
}

Status SharedFiles::store_failed(const File& f, uint64_t end) {
    if (key_of(f.fd.get()).value_or(FileKey()).bytes < end) return {};
    return fail(fmt::format("its stores to {} cannot be written; is that disk full?", link_of_descriptor(f.fd.get())));
}

// A byte that home has changed since the node last looked stays as home has it: the node learns of it, and so both have
// the same in the end. (Two who write one byte at once can't tell who was first.)
Status SharedFiles::on_changes(const SharedFrame& news) {
    auto f = find(news.handle);
    if (!f || !f->writable) return fail("the node changed a file that it has not been given to write");
    if (f->is_abandoned()) return {};
    OMX_TRY(may_store(*f));
    for (auto c : news.changes) {
        if (c.offset >= f->twin.size()) break;                      // it has become shorter
        c.data = c.data.first(std::min(c.data.size(), f->twin.size() - c.offset));
        for (size_t from = 0; from < c.data.size();) {
            auto unseen = [&](size_t i) {
                return c.offset + i < f->changed_in.size() && f->changed_in[c.offset + i] > news.number;
            };
            size_t end = from;
            while (end < c.data.size() && !unseen(end)) end++;
            Change part{c.offset + static_cast<uint32_t>(from), c.data.subspan(from, end - from)};
            auto store = [&] { std::memcpy(f->memory + part.offset, part.data.data(), part.data.size()); };
            if (touch_mapped(store)) f->twin.agree(part);
            else OMX_TRY(store_failed(*f, part.offset + part.data.size()));
            from = end + 1;
        }
    }
    return {};
}

void SharedFiles::on_done(const SharedDone& done) {
    // Another answer is on its way, with which the node will have it again.
    auto f = find(done.handle);
    if (!f || f->grants != done.grant) return;
    f->grants = 0;
    if (!f->awaited) forget(*f);
}

void SharedFiles::NoMore::operator()(File* f) const {
    if (--f->awaited == 0 && f->grants == 0) files->forget(*f);
}

void SharedFiles::forget(const File& f) {
    events_.remove_watch(f.watch);
    files_.erase(uint64_t{f.handle});
    hooks_.on_released();
}

void SharedFiles::forget_all() {
    for (auto it = files_.begin(); it != files_.end();) {
        auto& f = *it++->second;
        f.grants = 0;
        if (!f.awaited) forget(f);
    }
}

// ---- what others do here ----

void SharedFiles::watch(File& f) {
    auto path = fmt::format("/proc/self/fd/{}", f.fd.get());
    f.watch = events_.add_watch(path, IN_MODIFY | (has_name(f.fd.get()) ? 0 : IN_OPEN));
    // What is done by the descriptor that memfd_create has given makes no event on newer kernels (FMODE_NONOTIFY).
    f.tells_changes = f.watch >= 0 && !is_memfd(f.fd.get());
}

// A file without a name can still be opened through /proc.
void SharedFiles::on_events(Link& link) {
    std::set<File*> opened;
    events_.read_events([&](int watch, uint32_t mask, std::string_view) {
        has_changes_ = true;
        for (auto& [handle, f] : files_) {
            if (f->watch != watch && !(mask & IN_Q_OVERFLOW)) continue;
            if (mask & IN_OPEN) opened.insert(f.get());
            if (mask & (IN_MODIFY | IN_Q_OVERFLOW)) f->mtime_ns = -1;
        }
    });
    for (auto* f : opened) {
        auto is_user = [&](HomePid pid) { return is_guest_(pid) || f->users.contains(pid); };
        if (auto other = f->over ? "" : find_other_user(f->fd.get(), is_user); !other.empty()) recall(*f, link, other);
    }
}

void SharedFiles::recall(File& f, Link& link, const std::string& reason) {
    if (std::exchange(f.over, true)) return;
    f.why_over = reason;
    link.send(FrameType::shared_over, 0, SharedOver{f.handle, reason});
    hooks_.on_recalled();
}

void SharedFiles::recall_wanted(Link& link) {
    for (auto& [handle, f] : files_)
        if (f->lease && f->lease->state() != FileLease::State::held)
            recall(*f, link, "a file that it maps shared has been opened again");
}

bool SharedFiles::repeat_recalls(Link& link) {
    bool any = false;
    for (auto& [handle, f] : files_)
        if (f->over && !f->is_abandoned()) any = true, link.send(FrameType::shared_over, 0, SharedOver{handle, f->why_over});
    return any;
}

int64_t SharedFiles::sync(uint64_t handle, int flags) const {
    int64_t result = 0;
    for (auto& [number, f] : files_)
        if (f->memory && (handle == 0 || number == handle) && msync(f->memory, f->mapped_bytes(), flags) < 0 && !result)
            result = -errno;
    return result;
}

void SharedFiles::join(MigrationRegistry& registry) {
    registry.add({
        // Its guest has never run, so the node has no stores. Our mapping and lease must not outlast the program's own.
        .resume = [this](DeputyProcess& p, Resumption how) {
            if (how == Resumption::stayed_home) abandon_user(p.pid);
        },
        .inherit = [this](DeputyProcess& parent, DeputyProcess& child) { inherit(parent.pid, child.pid); },
        .forget = [this](DeputyProcess& p, ProgramEnd) { forget_user(p.pid); }});
}

}  // namespace omx
