// Operations on open files and directories.
#include <dirent.h>
#include <sys/file.h>

#include "protocol/base/dirents.h"
#include "protocol/base/words.h"
#include "supervisor/cli/mount/operations.h"

namespace omx {

using namespace files;

namespace {

void keep_open(const MountCall& call, fuse_ino_t id, const FileResponse& opened, fuse_file_info& info) {
    info.fh = call.mount.inodes.add_handle(
        id, std::make_shared<MountedHandle>(*call.file.node, opened.values[0], info.flags));
    info.direct_io = S_ISREG(opened.facts.st_mode);
}

void open_file(fuse_req_t request, fuse_ino_t id, fuse_file_info* info) {
    MountCall call(request, id);
    if (call.file.is_exported()) {
        auto opened = call.ask({.op = Op::open, .values = {info->flags}});
        if (call.has_failed(opened)) return;
        keep_open(call, id, opened, *info);
    }
    fuse_reply_open(request, info);
}

void create_file(fuse_req_t request, fuse_ino_t parent, const char* name, mode_t mode, fuse_file_info* info) {
    MountCall call(request, parent);
    auto opened = call.ask({.op = Op::open, .name = as_view(name), .values = {info->flags, mode}});
    if (call.has_failed(opened)) return;
    auto entry = call.entry(name, opened, opened.values[1]);
    keep_open(call, entry.ino, opened, *info);
    fuse_reply_create(request, &entry, info);
}

void release_file(fuse_req_t request, fuse_ino_t id, fuse_file_info* info) {
    MountCall(request, id).mount.inodes.take_handle(id, info->fh);
    fuse_reply_err(request, 0);
}

// The kernel names a lock owner in a read that a process has made, but not in one that fills the page cache.
void read_file(fuse_req_t request, fuse_ino_t id, size_t bytes, off_t offset, fuse_file_info* info) {
    MountCall call(request, id, info);
    auto response = call.ask({.op = Op::read, .values = {offset, static_cast<int64_t>(bytes), info->lock_owner == 0}});
    if (call.has_failed(response)) return;
    call.mount.nodes.count(call.caller(), *call.file.node, std::ssize(response.data));
    fuse_reply_buf(request, reinterpret_cast<const char*>(response.data.data()), std::min(bytes, response.data.size()));
}

// Only the node knows where the end of the file is.
void write_file(fuse_req_t request, fuse_ino_t id, const char* data, size_t bytes, off_t offset, fuse_file_info* info) {
    MountCall call(request, id, info);
    auto response = call.ask({.op = Op::write,
                              .values = {offset, (info->flags & O_APPEND) && !info->writepage, info->writepage},
                              .data = as_view({data, bytes})});
    if (call.has_failed(response)) return;
    call.mount.nodes.count(call.caller(), *call.file.node, response.values[0]);
    fuse_reply_write(request, response.values[0]);
}

void copy_range(fuse_req_t request, fuse_ino_t id, off_t offset, fuse_file_info* info, fuse_ino_t to_id,
                off_t to_offset, fuse_file_info* to_info, size_t bytes, int) {
    MountCall call(request, id, info), to(request, to_id, to_info);
    if (to.file.node != call.file.node) return call.reply_error(EXDEV);
    auto response = call.ask(
        {.op = Op::copy, .other = {to.handle->lend()}, .values = {offset, to_offset, static_cast<int64_t>(bytes)}});
    if (!call.has_failed(response)) fuse_reply_write(request, response.values[0]);
}

void seek_file(fuse_req_t request, fuse_ino_t id, off_t offset, int whence, fuse_file_info* info) {
    MountCall call(request, id, info);
    auto response = call.ask({.op = Op::seek, .values = {offset, whence}});
    if (!call.has_failed(response)) fuse_reply_lseek(request, response.values[0]);
}

void sync_file(fuse_req_t request, fuse_ino_t id, int data_only, fuse_file_info* info) {
    fuse_reply_err(request, MountCall(request, id, info).ask({.op = Op::sync, .values = {data_only}}).error);
}

void allocate(fuse_req_t request, fuse_ino_t id, int mode, off_t offset, off_t bytes, fuse_file_info* info) {
    fuse_reply_err(request,
                   MountCall(request, id, info).ask({.op = Op::allocate, .values = {mode, offset, bytes}}).error);
}

void control(fuse_req_t request, fuse_ino_t id, unsigned command, void*, fuse_file_info* info, unsigned,
             const void* input, size_t bytes, size_t) {
    MountCall call(request, id, info);
    if (!call.handle || (command != kGetHandle && command != kCountTraffic)) return call.reply_error(ENOTTY);
    auto traffic = Reader({static_cast<const std::byte*>(input), bytes}).get<DirectTraffic>();
    if (command == kCountTraffic)
        call.mount.nodes.count(HomeTid(static_cast<pid_t>(traffic.pid)), *call.file.node, traffic.bytes);
    auto number = call.handle->lend();
    fuse_reply_ioctl(request, 0, &number, command == kGetHandle ? sizeof number : 0);
}

// ---- directories ----

void list_directory(fuse_req_t request, fuse_ino_t id, size_t room, off_t offset, fuse_file_info* info) {
    MountCall call(request, id, info);
    std::vector<char> list(room);
    size_t used = 0;
    auto add = [&](std::string_view name, ino_t inode, mode_t mode, size_t next) {
        struct stat facts{.st_ino = inode, .st_mode = mode};
        auto bytes = fuse_add_direntry(request, list.data() + used, room - used, std::string(name).c_str(), &facts,
                                       static_cast<off_t>(next));
        return bytes <= room - used && (used += bytes, true);
    };
    if (call.file.is_exported()) {
        auto response = call.ask({.op = Op::list, .values = {offset, static_cast<int64_t>(room)}});
        if (call.has_failed(response)) return;
        for (auto rest = response.data; entry_at(rest, 0).bytes; rest = rest.subspan(entry_at(rest, 0).bytes)) {
            auto inode = call.file.node->shown_inode(call.file.device, Reader(rest).get<uint64_t>());
            auto type = std::to_integer<mode_t>(rest[offsetof(dirent64, d_type)]);
            if (!add(entry_at(rest, 0).name, inode, DTTOIF(type), entry_at(rest, 0).next)) break;
        }
    } else {
        std::vector<std::string> names{".", ".."};
        if (call.file.node) {
            auto response = call.file.node->ask({Op::list_exports});
            if (response.error != ENOENT && call.has_failed(response)) return;
            std::ranges::copy(split(as_text(response.data), '\0'), std::back_inserter(names));
        } else {
            names.emplace_back(kHere);
            std::ranges::copy(call.mount.nodes.names(), std::back_inserter(names));
        }
        auto at = static_cast<size_t>(offset);
        while (at < names.size() && add(names[at], UINT32_MAX, 0, at + 1)) at++;
    }
    fuse_reply_buf(request, list.data(), used);
}

// ---- locks ----

// The server never waits, so that a signal or the node's end can interrupt the wait.
void take_lock(const MountCall& call, const FileRequest& request, bool waits) {
    using namespace std::chrono_literals;
    for (auto pause = 1ms;; pause = std::min(2 * pause, 20ms)) {
        int error = call.ask(request).error;
        // The kernel sends the release of a closed file in the background, so its lock gets a moment to go.
        if (error != EAGAIN || (!waits && pause > 2ms)) return call.reply_error(error);
        if (waits && fuse_req_interrupted(call.request)) return call.reply_error(EINTR);
        std::this_thread::sleep_for(pause);
    }
}

FileRequest about_lock(Op op, const fuse_file_info& info, const struct flock& lock) {
    return {.op = op,
            .values = {static_cast<int64_t>(info.lock_owner), lock.l_type, lock.l_start, lock.l_len, lock.l_pid}};
}

void test_lock(fuse_req_t request, fuse_ino_t id, fuse_file_info* info, struct flock* lock) {
    MountCall call(request, id, info);
    auto response = call.ask(about_lock(Op::test_lock, *info, *lock));
    auto [type, start, length, pid] = response.values;
    struct flock found{static_cast<short>(type), SEEK_SET, start, length, static_cast<pid_t>(pid)};
    if (!call.has_failed(response)) fuse_reply_lock(request, &found);
}

void set_lock(fuse_req_t request, fuse_ino_t id, fuse_file_info* info, struct flock* lock, int waits) {
    MountCall call(request, id, info);
    call.mount.inodes.note_lock(id);
    take_lock(call, about_lock(Op::set_lock, *info, *lock), waits);
}

void lock_whole_file(fuse_req_t request, fuse_ino_t id, fuse_file_info* info, int operation) {
    take_lock({request, id, info}, {.op = Op::flock, .values = {operation}}, !(operation & LOCK_NB));
}

// Any close ends its process's record locks on that file.
void flush_file(fuse_req_t request, fuse_ino_t id, fuse_file_info* info) {
    MountCall call(request, id, info);
    auto unlock = about_lock(Op::set_lock, *info, {F_UNLCK});
    int error = call.file.has_had_locks ? call.ask(unlock).error : 0;
    if (error == EHOSTDOWN && call.handle) call.handle->send_later(unlock);
    call.reply_error(error);
}

}  // namespace

void add_file_operations(fuse_lowlevel_ops& ops) {
    ops.open = ops.opendir = open_file;
    ops.create = create_file;
    ops.release = ops.releasedir = release_file;
    ops.read = read_file;
    ops.write = write_file;
    ops.copy_file_range = copy_range;
    ops.lseek = seek_file;
    ops.fsync = ops.fsyncdir = sync_file;
    ops.fallocate = allocate;
    ops.ioctl = control;
    ops.readdir = list_directory;
    ops.getlk = test_lock;
    ops.setlk = set_lock;
    ops.flock = lock_whole_file;
    ops.flush = flush_file;
}

}  // namespace omx
