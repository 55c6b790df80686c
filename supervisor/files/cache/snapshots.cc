#include "supervisor/files/cache/snapshots.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include "loader/os/mount_kinds.h"
#include "protocol/base/dirents.h"
#include "supervisor/process/open_files/file_writers.h"

namespace omx {

using namespace std::chrono_literals;

namespace {

bool is_mapped_by_libraries(int fd) {
    auto path = link_of_descriptor(fd);
    return path.contains(".so") || path.contains("/locale/");
}

uint64_t inline_bytes(const cache::Opened& opened, int fd) {
    auto size = static_cast<uint64_t>(opened.facts.st_size);
    return size <= cache::kInlineBytes ? size : is_mapped_by_libraries(fd) ? cache::kHeadBytes : 0;
}

bool is_null_device(mode_t mode, unsigned major, unsigned minor) { return S_ISCHR(mode) && major == 1 && minor == 3; }

}  // namespace

bool is_ordinary_file(int fd) { return file_system_of(fd).has_ordinary_files(); }

std::optional<cache::Opened> describe_opened(int fd) {
    cache::Opened opened{.flags = fcntl(fd, F_GETFL)};
    auto& facts = opened.facts;
    if (opened.flags < 0 || !cached_stat(fd, facts)) return std::nullopt;
    auto system = S_ISREG(facts.st_mode) || S_ISDIR(facts.st_mode) ? file_system_of(fd) : FileSystem();
    opened.is_plain = system.has_ordinary_files();
    // A file server reports the errors of writes at the close.
    opened.closes_safely = opened.is_plain ? (opened.flags & O_ACCMODE) == O_RDONLY || system.has_one_page_cache
                                           : is_null_device(facts.st_mode, major(facts.st_rdev), minor(facts.st_rdev));
    return opened;
}

bool read_beginning(int fd, size_t bytes, int64_t& ctime_ns, Bytes& content) {
    struct stat before{}, after{};
    content.resize(bytes);
    if (fstat(fd, &before) < 0 || pread(fd, content.data(), bytes, 0) != std::ssize(content) || fstat(fd, &after) < 0)
        return false;
    ctime_ns = in_ns(after.st_ctim);
    return ctime_ns == in_ns(before.st_ctim) && before.st_size == after.st_size;
}

Bytes read_entries(int directory, size_t most_bytes, bool keeps_access_time) {
    constexpr size_t kPieceBytes = 32 << 10;
    UniqueFd own(openat(directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));  // The program's offset stays as it is.
    if (keeps_access_time) fcntl(own.get(), F_SETFL, O_NOATIME);
    Bytes entries;
    for (size_t have = 0; own && have <= most_bytes;) {
        entries.resize(have + kPieceBytes);
        auto bytes = getdents64(own.get(), &entries[have], kPieceBytes);
        if (bytes < 0) break;
        if (bytes == 0) return entries.resize(have), entries;
        have += static_cast<size_t>(bytes);
    }
    return {};
}

void note_access(const cache::Opened& opened, int fd) {
    char first = 0;
    if (S_ISREG(opened.facts.st_mode) && inline_bytes(opened, fd)) std::ignore = pread(fd, &first, 1, 0);
}

void add_content(cache::Opened& opened, int fd, Bytes& storage) {
    auto size = static_cast<uint64_t>(opened.facts.st_size);
    int64_t ctime_ns = 0;
    if (S_ISDIR(opened.facts.st_mode)) {
        bool may_list = size <= cache::kInlineBytes && file_system_of(fd).has_stable_offsets;
        storage = may_list ? read_entries(fd, cache::kInlineBytes) : Bytes();
    } else {
        auto bytes = inline_bytes(opened, fd);
        if (bytes == 0 || !read_beginning(fd, bytes, ctime_ns, storage)) return;
    }
    struct stat now{};
    if (fstat(fd, &now) < 0 || now.st_size != opened.facts.st_size || in_ns(now.st_ctim) != in_ns(opened.facts.st_ctim))
        return;
    opened.facts = now;
    opened.content = storage;
}

// The node makes the key from the attributes, which do not name the mount.
void add_traits(cache::Opened& opened, int fd) {
    struct statfs system{};
    bool needs_key = std::cmp_greater(opened.facts.st_size, cache::kInlineBytes) || is_mapped_by_libraries(fd);
    if (!S_ISREG(opened.facts.st_mode) || !needs_key || fstatfs(fd, &system) < 0) return;
    opened.traits.may_execute = !(system.f_flags & ST_NOEXEC);
    auto type = file_system_of_type(system.f_type);
    opened.traits.is_lasting = is_unique_across_mounts(opened.facts) &&
                               (type.stamps == FileSystem::Stamps::on_server ? has_distinct_ctime(opened.facts, type)
                                                                             : will_show_changes(fd, opened.facts));
}

// Nothing here asks a file server.
void add_descriptors(cache::ProgramState& state, const std::function<bool(uint64_t)>& is_local) {
    constexpr size_t kMostEntriesBytes = 4096;
    rlimit limit{};
    UniqueFd directory(open(fmt::format("/proc/{}/fd", state.pid.value).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    auto entries = read_entries(directory.get(), kMostEntriesBytes);
    if (entries.empty() || prlimit(state.pid.value, RLIMIT_NOFILE, nullptr, &limit) < 0) return;
    MountView mounts{HomeTid(state.pid.value)};
    state.descriptor_limit = static_cast<int32_t>(std::min<rlim_t>(limit.rlim_cur, cache::kMaxDescriptor));
    for (size_t at = 0; entry_at(entries, at).bytes; at += entry_at(entries, at).bytes) {
        std::string name(entry_at(entries, at).name);
        if (name.starts_with('.')) continue;
        auto& descriptor = state.descriptors.emplace_back(static_cast<int32_t>(strtol(name.c_str(), nullptr, 10)));
        struct statx file{};
        struct stat link{};
        // The link's permissions show the access mode, which a descriptor with O_PATH does not have.
        if (statx(directory.get(), name.c_str(), AT_STATX_DONT_SYNC, STATX_TYPE | STATX_MNT_ID, &file) < 0 ||
            fstatat(directory.get(), name.c_str(), &link, AT_SYMLINK_NOFOLLOW) < 0 ||
            !(link.st_mode & (S_IRUSR | S_IWUSR)))
            continue;
        if (has_seen_file_servers() && mounts.of_file(file).is_served) continue;
        mode_t type = descriptor.facts.st_mode = file.stx_mode & S_IFMT;
        bool is_null = is_null_device(type, file.stx_rdev_major, file.stx_rdev_minor);
        descriptor.closes_safely = type == S_IFIFO || (type == S_IFREG && is_local(file.stx_mnt_id)) || is_null;
        std::array<char, 1> target{};  // The link of a named pipe begins with a slash.
        if (is_null ||
            (type == S_IFIFO && readlinkat(directory.get(), name.c_str(), target.data(), 1) == 1 && target[0] != '/'))
            fstatat(directory.get(), name.c_str(), &descriptor.facts, 0);
    }
}

}  // namespace omx
