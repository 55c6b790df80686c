#include "remote/files/exports/file_requests.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <sys/xattr.h>

#include <thread>

namespace omx {

using namespace files;

namespace {

FileResponse outcome(int64_t result) { return result < 0 ? FileResponse{errno} : FileResponse{.values = {result}}; }

// A mount reports a close in the background, so another that uses the file next gives it a moment.
FileResponse retry_while_busy(const auto& attempt) {
    using namespace std::chrono_literals;
    for (auto pause = 1ms;; pause *= 2) {
        FileResponse response = attempt();
        if (response.error != EBUSY || pause > 128ms) return response;
        std::this_thread::sleep_for(pause);
    }
}

bool is_entry_name(View bytes) {
    auto name = as_text(bytes);
    return !name.empty() && name != "." && name != ".." && !name.contains('/') && !name.contains('\0');
}

// Other namespaces grant rights on the node.
bool is_users_xattr(std::string_view name) { return name.starts_with("user."); }

// A program with these bits would give the node's account to whoever runs it there.
mode_t permissions(int64_t mode, bool is_directory) { return mode & (is_directory ? 07777 : 01777); }

FileResponse attributes_in(const ExportedFile& directory, const std::string& name) {
    auto found = directory.open_below(name, O_PATH);
    return found ? found->attributes() : FileResponse{found.error()};
}

FileResponse change_attributes(const ExportedFile& file, const FileRequest& request) {
    const auto& values = request.values;
    auto link = file.link(), name = as_text(request.name);
    if (request.op >= Op::set_xattr && !is_users_xattr(name)) return {EOPNOTSUPP};
    auto then_attributes = [&](int result) { return result < 0 ? FileResponse{errno} : file.attributes(); };
    switch (request.op) {
        case Op::set_mode:
            return then_attributes(
                chmod(link.c_str(), permissions(values[0], S_ISDIR(file.attributes().facts.st_mode))));
        case Op::set_owner:
            return then_attributes(
                fchownat(file.fd(), "", static_cast<uid_t>(values[0]), static_cast<gid_t>(values[1]), AT_EMPTY_PATH));
        case Op::set_size:
            return then_attributes(values[1] ? ftruncate(file.fd(), values[0]) : truncate(link.c_str(), values[0]));
        case Op::set_times: {
            std::array<timespec, 2> times{{{values[0], values[1]}, {values[2], values[3]}}};
            return then_attributes(utimensat(AT_FDCWD, link.c_str(), times.data(), 0));
        }
        case Op::set_xattr:
            return outcome(setxattr(link.c_str(), name.c_str(), request.data.data(), request.data.size(),
                                    static_cast<int>(values[0])));
        default:
            return outcome(removexattr(link.c_str(), name.c_str()));
    }
}

int make_entry(int directory, const char* name, int64_t mode, const std::string& text) {
    if (S_ISDIR(mode)) return mkdirat(directory, name, permissions(mode, true));
    if (S_ISLNK(mode)) return symlinkat(text.c_str(), directory, name);
    if (S_ISREG(mode) || S_ISFIFO(mode) || S_ISSOCK(mode))
        return mknodat(directory, name, (mode & S_IFMT) | permissions(mode, false), 0);
    return errno = EPERM, -1;
}

}  // namespace

std::expected<ExportedFile, int> FileRequests::find(const Target& target) {
    return target.handle ? open_.find(target.handle) : tree_.find(target, visitor_);
}

FileResponse FileRequests::with_data(ssize_t bytes) {
    return bytes < 0 ? FileResponse{errno} : FileResponse{.data = as_view({data_.get(), static_cast<size_t>(bytes)})};
}

FileResponse FileRequests::serve(const FileRequest& request) {
    auto op = request.op;
    if (op == Op::list_exports)
        return with_data(static_cast<ssize_t>(tree_.names_for(visitor_).copy(data_.get(), kMaxDataBytes)));
    if (op == Op::attach || op > Op::rename) return {ENOSYS};
    // An open directory may have been moved out of its export, so names are always looked up from the export's root.
    bool names_entry = op >= Op::make || ((op == Op::stat || op == Op::open) && !request.name.empty());
    if (names_entry && (request.target.handle || !is_entry_name(request.name))) return {EINVAL};
    auto file = find(request.target);
    if (!file) return {file.error()};
    if (op < Op::open) return examine(*file, request);
    if (op == Op::open) return open_file(*file, request);
    if (op < Op::set_mode) return request.target.handle ? use_open_file(*file, request) : FileResponse{EBADF};
    if (file->in->rule.is_read_only) return {EROFS};
    return op < Op::make ? change_attributes(*file, request) : change_names(*file, request);
}

FileResponse FileRequests::examine(const ExportedFile& file, const FileRequest& request) {
    auto name = as_text(request.name);
    switch (request.op) {
        case Op::stat:
            return name.empty() ? file.attributes() : attributes_in(file, name);
        case Op::access:
            if ((request.values[0] & W_OK) && file.in->rule.is_read_only) return {EROFS};
            return outcome(access(file.link().c_str(), static_cast<int>(request.values[0])));
        case Op::read_link:
            return with_data(readlinkat(file.fd(), "", data_.get(), PATH_MAX));
        case Op::stat_fs:
            return with_data(
                fstatvfs(file.fd(), new (data_.get()) struct statvfs()) < 0 ? -1 : ssize_t{sizeof(struct statvfs)});
        case Op::get_xattr:
            return is_users_xattr(name)
                       ? with_data(getxattr(file.link().c_str(), name.c_str(), data_.get(), XATTR_SIZE_MAX))
                       : FileResponse{EOPNOTSUPP};
        default: {
            std::string names;
            auto bytes = listxattr(file.link().c_str(), data_.get(), XATTR_LIST_MAX);
            for (const char* at = data_.get(); bytes > at - data_.get(); at += std::strlen(at) + 1)
                if (is_users_xattr(at)) names.append(at, std::strlen(at) + 1);
            return with_data(bytes < 0 ? bytes : static_cast<ssize_t>(names.copy(data_.get(), names.size())));
        }
    }
}

// Only what is known to be a file or directory is opened, since opening a device or FIFO would act on the node.
FileResponse FileRequests::open_file(const ExportedFile& target, const FileRequest& request) {
    auto asked = static_cast<int>(request.values[0]);
    int flags = (asked & (O_ACCMODE | O_TRUNC | O_SYNC)) | O_CLOEXEC;
    auto name = as_text(request.name);
    if (name.empty() && (asked & O_PATH)) return open_.add(target, O_PATH | O_CLOEXEC, !request.target.handle);
    if (target.in->rule.is_read_only && (!name.empty() || (flags & (O_ACCMODE | O_TRUNC)))) return {EROFS};
    auto file = name.empty() ? target
                             : target.open_below(name, flags | O_CREAT | O_EXCL, permissions(request.values[1], false));
    bool is_new = file && !name.empty();
    if (!file && file.error() == EEXIST && !(asked & O_EXCL)) file = target.open_below(name, O_PATH);
    if (!file) return {file.error()};
    auto mode = file->attributes().facts.st_mode;
    if (!S_ISREG(mode) && !(S_ISDIR(mode) && name.empty())) return {ESTALE};
    auto response = retry_while_busy([&] { return open_.add(*file, flags, is_new); });
    response.values[1] = is_new;
    return response;
}

FileResponse FileRequests::use_open_file(const ExportedFile& file, const FileRequest& request) {
    auto values = request.values;
    auto room = std::min<size_t>(values[1], kMaxDataBytes);
    bool is_cached = (request.op == Op::read || request.op == Op::write) && values[2];
    auto allow_cache = [&] { return FileResponse{open_.allow_cache(request.target.handle)}; };
    if (int error = is_cached ? retry_while_busy(allow_cache).error : 0) return {error};
    switch (request.op) {
        case Op::release:
            return open_.release(request.target.handle), FileResponse();
        case Op::read:
            return with_data(pread(file.fd(), data_.get(), room, values[0]));
        case Op::list:
            return with_data(lseek(file.fd(), values[0], SEEK_SET) < 0 ? -1 : getdents64(file.fd(), data_.get(), room));
        case Op::seek:
            return outcome(lseek(file.fd(), values[0], static_cast<int>(values[1])));
        case Op::sync:
            return outcome(values[0] ? fdatasync(file.fd()) : fsync(file.fd()));
        case Op::flock:
            return outcome(flock(file.fd(), static_cast<int>(values[0]) | LOCK_NB));
        case Op::write: {
            iovec data{const_cast<std::byte*>(request.data.data()), request.data.size()};
            return outcome(pwritev2(file.fd(), &data, 1, values[0], values[1] ? RWF_APPEND : 0));
        }
        case Op::allocate:
            return outcome(fallocate(file.fd(), static_cast<int>(values[0]), values[1], values[2]));
        case Op::copy: {
            constexpr size_t kMaxCopyBytes = 256 << 20;
            auto to = open_.find(request.other.handle);
            if (!to) return {EXDEV};  // The client's kernel then reads and writes.
            return outcome(copy_file_range(file.fd(), &values[0], to->fd(), &values[1],
                                           std::min<size_t>(values[2], kMaxCopyBytes), 0));
        }
        default:
            return open_.lock(file, request);
    }
}

FileResponse FileRequests::change_names(const ExportedFile& directory, const FileRequest& request) {
    auto name = as_text(request.name), text = as_text(request.data);
    auto flags = static_cast<int>(request.values[0]);
    auto then_attributes = [&](int result) {
        return result < 0 ? FileResponse{errno} : attributes_in(directory, name);
    };
    if (request.op == Op::make) return then_attributes(make_entry(directory.fd(), name.c_str(), flags, text));
    if (request.op == Op::remove) return outcome(unlinkat(directory.fd(), name.c_str(), flags));
    auto other = tree_.find(request.other, visitor_);
    if (!other || other->in != directory.in) return {other ? EXDEV : other.error()};
    if (request.op == Op::link)
        return then_attributes(
            linkat(AT_FDCWD, other->link().c_str(), directory.fd(), name.c_str(), AT_SYMLINK_FOLLOW));
    if (!is_entry_name(request.data) || (flags & RENAME_WHITEOUT)) return {EINVAL};
    return outcome(renameat2(directory.fd(), name.c_str(), other->fd(), text.c_str(), flags));
}

}  // namespace omx
