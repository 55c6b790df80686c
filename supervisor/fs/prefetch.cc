// What the reply to an open carries, so that the node can answer the next calls on that file by itself.
#include <dirent.h>
#include <elf.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

#include <algorithm>
#include <cstring>

#include "supervisor/base/job_setup.h"
#include "supervisor/calls/descriptors.h"
#include "supervisor/calls/direct.h"
#include "supervisor/fs/file_server.h"
#include "supervisor/fs/metadata_server.h"
#include "supervisor/process/kept_files.h"

namespace omx {

// Of a file system whose files are what was written to them, and nothing else. (FUSE's say what they like.)
bool is_ordinary_file(int fd) {
    constexpr long kZfs = 0x2fc12fc1, kLustre = 0x0bd00bd0;
    struct statfs fs;
    if (SharedFiles::one_page_cache(fd)) return true;
    if (fstatfs(fd, &fs) < 0) return false;
    return fs.f_type == NFS_SUPER_MAGIC || fs.f_type == SQUASHFS_MAGIC || fs.f_type == kZfs || fs.f_type == kLustre;
}

namespace {
// So many bytes at its beginning, and its facts behind that: the program would read it, too, and see that in its times.
// Nobody may have written to it meanwhile, or new times would come with an old content.
bool take_beginning(int fd, size_t most, FileAhead& ahead, Bytes& bytes) {
    auto before = ahead.facts;
    bytes.resize(std::min<size_t>(most, static_cast<size_t>(before.st_size)));
    auto same = [](const timespec& x, const timespec& y) { return x.tv_sec == y.tv_sec && x.tv_nsec == y.tv_nsec; };
    bool whole =
        pread(fd, bytes.data(), bytes.size(), 0) == static_cast<ssize_t>(bytes.size()) && fstat(fd, &ahead.facts) == 0;
    return whole && ahead.facts.st_size == before.st_size && same(ahead.facts.st_mtim, before.st_mtim) &&
           same(ahead.facts.st_ctim, before.st_ctim);
}

// All names in a directory, if there are few. By an open file of our own: the program's stays where it is.
bool take_list(int fd, Bytes& list) {
    UniqueFd own(openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    list.resize(own ? FileAhead::kMostBytes : 0);
    size_t have = 0;
    ssize_t n = -1;
    while (own && (n = getdents64(own.get(), list.data() + have, list.size() - have)) > 0)
        have += static_cast<size_t>(n);
    list.resize(have);
    return n == 0;
}
}  // namespace

// What is answered on the node is not seen here; and files tell another identity of other owners than us.
// Under any Landlock ruleset a deputy cannot make a delegated open, which goes through our /proc/PID/fd.
bool MetadataServer::may_tell_ahead(const Process& p) const {
    return !setup_.trace_file && !p.shares_descriptors && !p.identity_changed && !p.steering.confinement;
}

// `is_locale`: every program in a UTF-8 locale opens a dozen of its files, and maps them.
bool MetadataServer::add_library(const Process& p, FileAhead& ahead, int fd, Bytes& beginning, bool is_locale) {
    if (!take_beginning(fd, FileAhead::kHeaders, ahead, beginning)) return false;
    auto begins = [&](std::string_view magic) {
        return beginning.size() > sizeof(Elf64_Ehdr) && std::memcmp(beginning.data(), magic.data(), magic.size()) == 0;
    };
    constexpr std::string_view cache_of_loader = "glibc-ld.so.cache";
    bool is_cache = begins(cache_of_loader);
    if (!is_locale && !is_cache && !begins({ELFMAG, SELFMAG})) return false;
    if (!is_locale && !is_cache && reinterpret_cast<const Elf64_Ehdr*>(beginning.data())->e_type != ET_DYN)
        return false;
    struct statfs system;
    UniqueFd copy(fcntl(fd, F_DUPFD_CLOEXEC, 3));
    if (!copy || fstatfs(fd, &system) < 0) return false;
    auto key = file_server_.register_file(p, std::move(copy));
    if (!key) return false;
    ahead.lib = {*key, !(system.f_flags & ST_NOEXEC)};
    if (!is_cache) ahead.beginning = View(beginning);
    return true;
}

// A loader reads the headers of a library by one call, and by that is known. Empty: it is something else.
Bytes MetadataServer::what_loader_asks_next(const Process& p, const HomeCall& call, int fd, int64_t result) {
    constexpr int64_t glibc = 832, musl = 960;
    if (call.nr != SYS_read || (result != glibc && result != musl) || !may_tell_ahead(p)) return {};
    if (std::memcmp(reinterpret_cast<const void*>(call.deputy[1]), ELFMAG, SELFMAG) != 0) return {};
    FileAhead ahead;
    Bytes beginning;
    if (fstat(fd, &ahead.facts) < 0 || !add_library(p, ahead, fd, beginning)) return {};
    return encode_frame(ahead);
}

Bytes MetadataServer::what_opener_asks_next(Thread& t, int64_t result) {
    if (!t.call.active()) return {};
    auto& p = *t.process;
    auto& active = *t.call.active();
    auto& call = active.call;
    bool opens = call.nr == SYS_openat || call.nr == SYS_open;
    if (!opens || result < 0 || (call.guest[call.nr == SYS_openat ? 2 : 1] & O_PATH)) return {};
    if (!may_tell_ahead(p)) return {};
    auto number = static_cast<int>(result);
    auto copy = get_descriptor(p.pidfd.get(), number);
    FileAhead ahead;
    if (!copy || kind_of(copy.get()) == DescriptorKind::proc || fstat(copy.get(), &ahead.facts) < 0) return {};
    bool is_file = S_ISREG(ahead.facts.st_mode);
    ahead.plain = (is_file || S_ISDIR(ahead.facts.st_mode)) && is_ordinary_file(copy.get());
    ahead.flags = fcntl(copy.get(), F_GETFL);
    Bytes beginning;
    if (!ahead.plain || !FileAhead::reads_only(call.guest[call.nr == SYS_openat ? 2 : 1])) return encode_frame(ahead);
    auto path = link_of_descriptor(copy.get());
    if (!is_file) {
        bool is_small = ahead.facts.st_size <= static_cast<off_t>(FileAhead::kMostBytes);
        if (is_small && take_list(copy.get(), beginning)) ahead.beginning = View(beginning);
        if (promises(t, copy.get(), ahead, path)) ahead.path = path;
        return encode_frame(ahead);
    }
    bool is_locale = path.contains("/locale/");
    bool is_library = (is_locale || path.contains(".so")) && add_library(p, ahead, copy.get(), beginning, is_locale);
    bool is_small =
        !is_library && ahead.facts.st_size > 0 && ahead.facts.st_size <= static_cast<off_t>(FileAhead::kMostBytes);
    if (is_small && take_beginning(copy.get(), FileAhead::kMostBytes, ahead, beginning))
        ahead.beginning = View(beginning);
    if (promises(t, copy.get(), ahead, path)) ahead.path = path;
    return encode_frame(ahead);
}

}  // namespace omx
