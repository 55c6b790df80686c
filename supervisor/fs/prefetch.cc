// Files whose content the node wants: named by a handle that home gave out, sent in pieces that never delay a call.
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

#include "loader/procfs/maps.h"
#include "loader/island/island.h"
#include "policy/policy.h"
#include "protocol/metadata/file_ahead.h"
#include "supervisor/calls/direct.h"
#include "supervisor/job.h"

namespace omx {

namespace {
constexpr size_t kPieceBytes = 256 << 10;
constexpr size_t kQueueBytes = 1 << 20;  // so much may wait in the link

UniqueFd get_descriptor(int pidfd, int number) {
    return UniqueFd(static_cast<int>(syscall(SYS_pidfd_getfd, pidfd, number, 0)));
}
}  // namespace

// What a number stands for in a process. A leader that has ended has no descriptors any more, although the others still
// have (F14); then it goes by the thread's own pidfd (Linux 6.9), or, without that, by opening the same file.
Result<UniqueFd> Job::borrow_descriptor(const Thread& t, int number) {
    if (auto fd = get_descriptor(t.process->pidfd.get(), number)) return fd;
    if (errno == EPERM) return fail_errno("pidfd_getfd");
    constexpr unsigned of_thread = O_EXCL;  // PIDFD_THREAD
    UniqueFd pidfd(static_cast<int>(syscall(SYS_pidfd_open, t.tid.value, of_thread)));
    auto fd = pidfd ? get_descriptor(pidfd.get(), number)
                    : UniqueFd(open(fmt::format("/proc/{}/task/{}/fd/{}", t.process->pid.value, t.tid.value, number)
                                        .c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));      // a FIFO would wait for a writer
    if (!fd) return fail_errno("pidfd_getfd");
    return fd;
}

Result<FileKey> Job::register_file(const Process& p, UniqueFd file) {
    auto key = key_of(file.get());
    if (!key) return key;
    key->handle = next_file_++;
    auto reader = kept_.keep(p.pid, *key, file.get());
    files_[key->handle] = {.fd = std::move(file), .reader = std::move(reader)};
    if (kept_.has_many_new(p.pid)) ask_what_is_mapped(p);
    return key;
}

// See kept_files.h.
void Job::ask_what_is_mapped(const Process& p) {
    auto lives = std::ranges::find_if(p.threads, [](auto& t) { return t.second->state != Thread::State::ended; });
    if (!p.away || p.homecoming || p.image_on_its_way || !link_up_ || broken_ || lives == p.threads.end()) return;
    auto question = ++last_proc_call_ << 32;                       // of no thread
    kept_.ask(p.pid, question);
    link_.send(FrameType::proc_ask, question, ProcAsk{.pid = p.pid, .task = lives->first,
                                                      .file = static_cast<uint8_t>(ProcFile::maps), .data = {}});
}

void Job::on_what_is_mapped(uint64_t question, std::string_view text) {
    auto maps = parse_maps(text);
    auto stale = maps ? kept_.sweep(question, *maps, [this](uint64_t handle) { return files_.contains(handle); }) : std::nullopt;
    if (auto p = stale ? process(*stale) : nullptr) ask_home(*p, "a file that it has mapped shared has been changed");
}

// What is answered on the node is not seen here; and files tell another identity of other owners than us.
bool Job::may_tell_ahead(const Process& p) const {
    if (setup_.trace_file || p.shares_descriptors || p.identity_changed) return false;
    constexpr std::array answered{SYS_read,   SYS_pread64,  SYS_fstat,  SYS_newfstatat, SYS_lseek,      SYS_ioctl,
                                  SYS_mmap,   SYS_close,    SYS_access, SYS_readlink,   SYS_openat,     SYS_fcntl,
                                  SYS_getuid, SYS_geteuid,  SYS_getgid, SYS_getegid,    SYS_getdents64, SYS_rt_sigaction,
                                  SYS_epoll_ctl, SYS_dup2};
    return std::ranges::all_of(answered, [&](auto nr) {
        return decide({.program = p.program, .call = static_cast<uint32_t>(nr), .node = setup_.node_name}) == Verdict::allow;
    });
}

namespace {
// Of a file system whose files are what was written to them, and nothing else. (FUSE's say what they like.)
bool is_ordinary(int fd) {
    constexpr long kZfs = 0x2fc12fc1, kLustre = 0x0bd00bd0;
    struct statfs fs;
    if (SharedFiles::one_page_cache(fd)) return true;
    if (fstatfs(fd, &fs) < 0) return false;
    return fs.f_type == NFS_SUPER_MAGIC || fs.f_type == SQUASHFS_MAGIC || fs.f_type == kZfs || fs.f_type == kLustre;
}

// So many bytes at its beginning, and its facts behind that: the program would read it, too, and see that in its times. Nobody
// may have written to it meanwhile, or new times would come with an old content.
bool take_beginning(int fd, size_t most, FileAhead& ahead, Bytes& bytes) {
    auto before = ahead.facts;
    bytes.resize(std::min<size_t>(most, static_cast<size_t>(before.st_size)));
    auto same = [](const timespec& x, const timespec& y) { return x.tv_sec == y.tv_sec && x.tv_nsec == y.tv_nsec; };
    bool whole = pread(fd, bytes.data(), bytes.size(), 0) == static_cast<ssize_t>(bytes.size()) && fstat(fd, &ahead.facts) == 0;
    return whole && ahead.facts.st_size == before.st_size && same(ahead.facts.st_mtim, before.st_mtim) &&
           same(ahead.facts.st_ctim, before.st_ctim);
}

// All names in a directory, if there are few. By an open file of our own: the program's stays where it is.
bool take_list(int fd, Bytes& list) {
    UniqueFd own(openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    list.resize(own ? FileAhead::kMostBytes : 0);
    size_t have = 0;
    ssize_t n = -1;
    while (own && (n = getdents64(own.get(), list.data() + have, list.size() - have)) > 0) have += static_cast<size_t>(n);
    list.resize(have);
    return n == 0;
}
}  // namespace

// `is_locale`: every program in a UTF-8 locale opens a dozen of its files, and maps them.
bool Job::add_library(const Process& p, FileAhead& ahead, int fd, Bytes& beginning, bool is_locale) {
    if (!take_beginning(fd, FileAhead::kHeaders, ahead, beginning)) return false;
    auto begins = [&](std::string_view magic) {
        return beginning.size() > sizeof(Elf64_Ehdr) && std::memcmp(beginning.data(), magic.data(), magic.size()) == 0;
    };
    constexpr std::string_view cache_of_loader = "glibc-ld.so.cache";
    bool is_cache = begins(cache_of_loader);
    if (!is_locale && !is_cache && !begins({ELFMAG, SELFMAG})) return false;
    if (!is_locale && !is_cache && reinterpret_cast<const Elf64_Ehdr*>(beginning.data())->e_type != ET_DYN) return false;
    struct statfs system;
    UniqueFd copy(fcntl(fd, F_DUPFD_CLOEXEC, 3));
    if (!copy || fstatfs(fd, &system) < 0) return false;
    auto key = register_file(p, std::move(copy));
    if (!key) return false;
    ahead.lib = {*key, !(system.f_flags & ST_NOEXEC)};
    if (!is_cache) ahead.beginning = View(beginning);
    return true;
}

// A loader reads the headers of a library by one call, and by that is known. Empty: it is something else.
Bytes Job::what_loader_asks_next(const Process& p, const HomeCall& call, int fd, int64_t result) {
    constexpr int64_t glibc = 832, musl = 960;
    if (call.nr != SYS_read || (result != glibc && result != musl) || !may_tell_ahead(p)) return {};
    if (std::memcmp(reinterpret_cast<const void*>(call.deputy[1]), ELFMAG, SELFMAG) != 0) return {};
    FileAhead ahead;
    Bytes beginning;
    if (fstat(fd, &ahead.facts) < 0 || !add_library(p, ahead, fd, beginning)) return {};
    return encode_frame(ahead);
}

Bytes Job::what_opener_asks_next(Thread& t, int64_t result) {
    auto& p = *t.process;
    auto& active = *t.active;
    auto& call = active.call;
    bool opens = call.nr == SYS_openat || call.nr == SYS_open;
    if (!opens || result < 0 || active.from.lane || (call.guest[call.nr == SYS_openat ? 2 : 1] & O_PATH)) return {};
    if (!may_tell_ahead(p)) return {};
    auto number = static_cast<int>(result);
    auto copy = get_descriptor(p.pidfd.get(), number);
    FileAhead ahead;
    if (!copy || kind_of(copy.get()) == DescriptorKind::proc || fstat(copy.get(), &ahead.facts) < 0) return {};
    bool is_file = S_ISREG(ahead.facts.st_mode);
    ahead.plain = (is_file || S_ISDIR(ahead.facts.st_mode)) && is_ordinary(copy.get());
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
    bool is_small = !is_library && ahead.facts.st_size > 0 && ahead.facts.st_size <= static_cast<off_t>(FileAhead::kMostBytes);
    if (is_small && take_beginning(copy.get(), FileAhead::kMostBytes, ahead, beginning)) ahead.beginning = View(beginning);
    if (promises(t, copy.get(), ahead, path)) ahead.path = path;
    return encode_frame(ahead);
}

// The same over a lane, for the guest's own island to answer.
void Job::tell_of_opened(Thread& t, int64_t result) {
    auto& call = t.active->call;
    bool opens = call.nr == SYS_openat || call.nr == SYS_open;
    if (!opens || result < 0 || !may_tell_ahead(*t.process)) return;
    auto flags = call.guest[call.nr == SYS_openat ? 2 : 1];
    if ((flags & O_PATH) || !FileAhead::reads_only(flags)) return;
    auto copy = get_descriptor(t.process->pidfd.get(), static_cast<int>(result));
    FileAhead ahead;
    if (!copy || fstat(copy.get(), &ahead.facts) < 0) return;
    bool is_file = S_ISREG(ahead.facts.st_mode);
    if ((!is_file && !S_ISDIR(ahead.facts.st_mode)) || !is_ordinary(copy.get())) return;
    bool is_small = is_file && ahead.facts.st_size > 0 && ahead.facts.st_size <= OMX_ISLAND_CONTENT_BYTES;
    omx_file file{.holds = 1, .fd = static_cast<int32_t>(result), .size = is_file ? ahead.facts.st_size : 0, .facts = {}};
    file.whole = is_small && take_beginning(copy.get(), OMX_ISLAND_CONTENT_BYTES, ahead, content_);
    static_assert(sizeof ahead.facts == sizeof file.facts);
    std::memcpy(file.facts, &ahead.facts, sizeof file.facts);
    opened_.resize(sizeof file);
    std::memcpy(opened_.data(), &file, sizeof file);
    auto sent = [&](Bytes& bytes, uint64_t to) {
        call.outs.push_back({.ours = bytes.data(), .capacity = static_cast<uint32_t>(bytes.size()), .argument = 0, .guest = to});
    };
    sent(opened_, OMX_ISLAND_FILE);
    if (file.whole) sent(content_, OMX_ISLAND_CONTENT);
}

void Job::on_file_get(uint64_t id, const FileGet& get) {
    auto file = files_.find(get.handle);
    if (file == files_.end())
        return link_lost({fmt::format("the node asked for a file by the unknown handle {}", get.handle)});
    stats_.file_reads++;
    if (!std::exchange(file->second.fetched, true)) stats_.files_fetched++;
    transfers_.push_back(
        {id, get.handle, get.offset, get.offset + std::min<uint64_t>(get.bytes, ~uint64_t{0} - get.offset)});
    send_files();
}

void Job::on_file_done(const FileDone& done) {
    files_.erase(done.handle);
    std::erase_if(transfers_, [&](auto& t) { return t.handle == done.handle; });
}

// Where its file is wanted.
Link& Job::link_for(const Transfer& t) { return next_ && next_->files.contains(t.handle) ? next_->link : link_; }

// A piece of it, by reference to the file's own pages where that can be: a copy would need memory for itself and for what
// the link has to keep, and to make that takes longer than to send it.
FileData Job::send_piece(const Transfer& t, uint64_t bytes) {
    auto& named = files_.at(t.handle);
    auto reader = named.reader.lock();                   // reading by the program's own open file would count as an access
    int file = reader ? reader->get() : named.fd.get();
    FileData data{.handle = t.handle, .offset = t.at, .last = t.at + bytes >= t.end, .data = {}};
    if (file_pages_.has_room(t.at, bytes) && file_pages_.fill(file, t.at, bytes)) {
        data.data = View(static_cast<const std::byte*>(nullptr), bytes);        // its size counts: the rest is in the pipe
        scratch_.clear();
        Writer head(scratch_);
        data.encode_head(head);
        link_for(t).send(FrameType::file_data, t.id, View(scratch_), file_pages_, Link::Priority::bulk);
        return data;
    }
    Bytes piece(bytes);
    auto n = pread(file, piece.data(), piece.size(), static_cast<off_t>(t.at));
    if (n < 0) data.error = errno;
    data.last |= n <= 0 || t.at + static_cast<uint64_t>(n) >= t.end;
    data.data = View(piece.data(), static_cast<size_t>(std::max<ssize_t>(n, 0)));
    link_for(t).send(FrameType::file_data, t.id, data, Link::Priority::bulk);
    return data;
}

bool Job::send_files() {
    auto more = [&] {
        return link_up_ && !transfers_.empty() && link_for(transfers_.front()).queued_bytes() < kQueueBytes;
    };
    while (more()) {
        auto& t = transfers_.front();
        auto sent = send_piece(t, std::min<uint64_t>(kPieceBytes, t.end - t.at));
        stats_.file_bytes_fetched += sent.data.size();
        t.at += sent.data.size();
        // In turns: what a guest waits for at a page of one file must not wait until all of another has been sent.
        std::rotate(transfers_.begin(), transfers_.begin() + 1, transfers_.end());
        if (sent.last) transfers_.pop_back();
    }
    return more();
}

}  // namespace omx
