#include "supervisor/process/shared_files.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <algorithm>
#include <filesystem>

#include "loader/dump/capture.h"
#include "supervisor/base/bus_guard.h"
#include "supervisor/process/outsiders.h"
#include "supervisor/base/silent_read.h"

namespace omx {

namespace {
constexpr size_t kMostFiles = 128, kMostBytes = 4 * kMaxSharedBytes;
constexpr const char* kLargeHasChanged = "a large shared mapping of it has been changed at home";
constexpr long kXfs = 0x58465342;

}  // namespace

bool SharedFiles::one_page_cache(int fd) {
    struct statfs fs;
    if (fstatfs(fd, &fs) < 0) return false;
    switch (fs.f_type) {
        case TMPFS_MAGIC:
        case EXT4_SUPER_MAGIC:
        case BTRFS_SUPER_MAGIC:
        case F2FS_SUPER_MAGIC:
        case OVERLAYFS_SUPER_MAGIC:
        case kXfs:
            return true;
        default:
            return false;
    }
}

// Sealed memory can be mapped by a descriptor for writing, and never written.
bool SharedFiles::may_write(int fd) {
    int seals = fcntl(fd, F_GET_SEALS);
    bool sealed = seals > 0 && (seals & (F_SEAL_WRITE | F_SEAL_FUTURE_WRITE));
    return (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY && !sealed;
}

namespace {
std::byte* map(int fd, size_t bytes, bool writable) {
    void* p = mmap(nullptr, bytes, PROT_READ | (writable ? PROT_WRITE : 0), MAP_SHARED, fd, 0);
    return p == MAP_FAILED ? nullptr : static_cast<std::byte*>(p);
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

bool SharedFiles::has_large() const {
    return std::ranges::any_of(files_, [](auto& f) { return f.second->large_bytes > 0; });
}

void SharedFiles::check_large(File& f, Link& link) {
    auto now = f.segment < 0 ? key_of(f.fd.get()).value_or(FileKey()) : FileKey();
    if (f.segment < 0 ? now.bytes != f.large_bytes || now.mtime_ns != f.mtime_ns : segments_.others_had(f.segment)) end(f, link, kLargeHasChanged);
}

bool SharedFiles::has_segments() const {
    return std::ranges::any_of(files_, [](auto& f) { return f.second->segment >= 0; });
}

SharedFiles::File& SharedFiles::segment(int id, uint64_t space, uint64_t bytes, bool writable, uint64_t& next_handle) {
    constexpr uint64_t page = 4096;
    auto inode = static_cast<uint64_t>(id);
    if (auto known = find(space, inode)) return known->writable |= writable, *known;
    auto fresh = std::make_unique<File>();
    auto& f = *fresh;
    f.handle = next_handle++, f.device = space, f.inode = inode, f.segment = id, f.writable = writable;
    bytes = (bytes + page - 1) & ~(page - 1);
    if (bytes > kMaxSharedBytes) f.large_bytes = bytes;
    else f.twin.resize(bytes);
    files_.emplace(f.handle, std::move(fresh));
    return f;
}

Result<SharedFiles::File*> SharedFiles::share(UniqueFd file, uint64_t& next_handle, Features features,
                                              const std::vector<HomePid>& leaving) {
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
    if (known && (known->over || known->large_bytes != large_bytes)) return fail("a file mapped shared is coming home");
    auto fresh = std::make_unique<File>();
    if (large_bytes && writable && !has_space_for_holes(file.get(), st)) return fail("a file mapped shared may not fit on its disk");
    fresh->large_bytes = large_bytes;
    fresh->memory = map(file.get(), fresh->mapped_bytes(), writable);
    if (!fresh->memory) return fail_errno("mmap of a shared file");
    auto left = [&](HomePid pid) { return std::ranges::find(leaving, pid) != leaving.end() || is_away_(pid); };
    if (auto who = somebody_else_has(file.get(), fresh->memory, left); !who.empty()) {
        if (known) return std::unexpected(Error{who, EBUSY});
        return fail(std::move(who));
    }
    if (known && (known->writable || !writable)) return known;
    if (known) {
        std::swap(known->memory, fresh->memory);
        known->fd = std::move(file);
        known->writable = true;
        return known;
    }
    fresh->handle = next_handle++, fresh->device = st.st_dev, fresh->inode = st.st_ino;
    fresh->fd = std::move(file), fresh->writable = writable;
    fresh->mtime_ns = key_of(fresh->fd.get()).value_or(FileKey()).mtime_ns;
    if (!large_bytes) fresh->twin.resize(static_cast<size_t>(st.st_size));
    auto& added = *fresh;
    watch(added);
    files_.emplace(added.handle, std::move(fresh));
    return &added;
}

ArrivalFrame::Shared SharedFiles::grant(File& f, bool writable) {
    if (f.grants++ == 0 && !f.large_bytes) {
        Bytes content(f.segment < 0 ? 0 : f.twin.size());
        struct stat st;
        if (f.segment >= 0) segments_.read(f.segment, content);
        else if (fstat(f.fd.get(), &st) == 0) content = content_of(f, static_cast<size_t>(st.st_size));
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
        end(f, link, "a file that it has mapped shared has grown too big to be on two machines at once");
        return false;
    }
    bool same = size == f.twin.size();
    if (same && touch_mapped([&] { same = f.twin.same(f.memory); }) && same) return false;
    now = content_of(f, size);
    return true;
}

// Whoever has changed a file by a call has had an event put here before that call was over. Only stores through a mapping that we
// couldn't know of (docs/limits.md) come without one: for those each file is looked at now and then.
bool SharedFiles::may_have_changed() {
    constexpr std::chrono::milliseconds kNowAndThen{1};
    int bytes = 0;
    auto now = std::chrono::steady_clock::now();
    if (now - looked_at_ < kNowAndThen && ioctl(events_.get(), FIONREAD, &bytes) == 0 && bytes == 0) return false;
    looked_at_ = now;
    return true;
}

void SharedFiles::tell(Link& link) { tell(link, may_have_changed()); }

void SharedFiles::tell(Link& link, bool files_too) {
    for (auto& [handle, file] : files_) {
        auto& f = *file;
        if (f.grants == 0 || f.being_granted || f.over) continue;
        if (f.large_bytes) check_large(f, link);
        if (f.large_bytes || (!files_too && f.tells_changes)) continue;
        Bytes now(f.segment < 0 ? 0 : f.twin.size());
        bool changed = f.segment < 0 ? file_has_changed(f, link, now)
                                     : segments_.read(f.segment, now) && !f.twin.same(now.data());
        if (!changed) continue;
        f.twin.resize(now.size());
        SharedFrame news{.handle = f.handle, .number = ++f.number, .bytes = now.size(),
                         .changes = f.twin.take(View(now))};
        f.changed_in.resize(std::max(f.changed_in.size(), now.size()));
        for (auto& c : news.changes) std::fill_n(f.changed_in.begin() + c.offset, c.data.size(), f.number);
        link.send(FrameType::shared, 0, news);
    }
}

bool SharedFiles::store(File& f, const Change& c) {
    if (f.segment >= 0) return segments_.write(f.segment, c.offset, c.data);
    return touch_mapped([&] { std::memcpy(f.memory + c.offset, c.data.data(), c.data.size()); });
}

// A byte that home has changed since the node last looked stays as home has it: the node learns of it, and so both have
// the same in the end. (Two who write one byte at once can't tell who was first.)
Status SharedFiles::on_changes(const SharedFrame& news) {
    auto f = find(news.handle);
    if (!f || !f->writable) return fail("the node changed a file that it has not been given to write");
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
            if (end > from && store(*f, part)) f->twin.agree(part);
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
    if (f.watch >= 0) inotify_rm_watch(events_.get(), f.watch);
    files_.erase(f.handle);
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
    if (!events_) events_.reset(inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
    auto path = fmt::format("/proc/self/fd/{}", f.fd.get());
    f.watch = inotify_add_watch(events_.get(), path.c_str(), IN_MODIFY | IN_OPEN);
    // What is done by the descriptor that memfd_create has given makes no event on newer kernels (FMODE_NONOTIFY).
    std::error_code gone;
    f.tells_changes = f.watch >= 0 && !std::filesystem::read_symlink(path, gone).native().starts_with("/memfd:");
}

bool SharedFiles::on_events(Link& link) {
    alignas(inotify_event) char events[4096];
    bool changed = false, opened = false;
    for (ssize_t n; (n = read(events_.get(), events, sizeof events)) > 0;)
        for (ssize_t at = 0; at < n;) {
            inotify_event event;
            std::memcpy(&event, events + at, sizeof event);
            at += static_cast<ssize_t>(sizeof event + event.len);
            changed |= event.mask & IN_MODIFY;
            for (auto& [handle, f] : files_) {
                if (f->watch != event.wd) continue;
                if (event.mask & IN_OPEN) f->opened = opened = true;
                if ((event.mask & IN_MODIFY) && f->large_bytes) f->mtime_ns = -1;
            }
        }
    if (changed) tell(link, true);
    return opened;
}

void SharedFiles::look_at_opened(Link& link) {
    for (auto& [handle, f] : files_)
        if (f->segment >= 0 && !f->over && segments_.others_have(f->segment))
            end(*f, link, "somebody at home has attached a segment that it has attached");
    for (auto& [handle, f] : files_)
        if (std::exchange(f->opened, false) && !f->over)
            if (auto who = somebody_else_has(f->fd.get(), f->memory, is_away_); !who.empty()) end(*f, link, who);
}

void SharedFiles::end(File& f, Link& link, const std::string& reason) {
    if (std::exchange(f.over, true)) return;
    link.send(FrameType::shared_over, 0, SharedOver{f.handle, reason});
}

int64_t SharedFiles::sync(uint64_t handle, int flags) const {
    int64_t result = 0;
    for (auto& [number, f] : files_)
        if (f->memory && (handle == 0 || number == handle) && msync(f->memory, f->mapped_bytes(), flags) < 0 && !result)
            result = -errno;
    return result;
}

}  // namespace omx
