// Who opens a file asks for its size next, whether it is a terminal, reads it, and asks whether that was all;
// a loader reads a library's headers, maps it piece by piece, and closes it. All that is answered here: home has sent it along
// (protocol/metadata/file_ahead.h). To the program it is as if it had been quicker than it was. So it holds for some milliseconds
// only, and until anything else comes to the program, by a call of any thread, by a signal or from somebody who shares its memory:
// then it could know better. What changes at home by that, home is told ahead of the next call.
#include "remote/fs/read_ahead.h"

#include <asm/ioctls.h>
#include <asm/termbits.h>
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <array>

#include "protocol/base/dirents.h"
#include "remote/fs/metadata_cache.h"
#include "remote/process/ahead.h"
#include "remote/process/guest_registry.h"
#include "remote/session/home_session.h"
#include "remote/session/one_way_calls.h"

namespace omx {

namespace {

constexpr std::chrono::milliseconds kHoldsFor{5};

// Of a mapping that can't tell the file from its content, and that home would allow whoever may read it.
bool is_plain_mapping(const CallArgs& args, bool executable) {
    constexpr uint64_t unusual = MAP_ANONYMOUS | MAP_LOCKED | MAP_GROWSDOWN | MAP_HUGETLB;
    return (args[3] & MAP_TYPE) == MAP_PRIVATE && !(args[3] & unusual) && (executable || !(args[2] & PROT_EXEC));
}

// Whoever makes such a call hears nothing by it that could be news to another thread.
bool is_no_news(uint32_t nr) {
    switch (nr) {
        case SYS_fcntl: case SYS_epoll_ctl: case SYS_close: case SYS_lseek: case SYS_mmap: case SYS_rt_sigaction:
        case SYS_rt_sigprocmask: return true;
        default: return false;
    }
}

bool is_no_device(const struct stat& facts) { return S_ISREG(facts.st_mode) || S_ISDIR(facts.st_mode); }

}  // namespace

static std::optional<int64_t> known_ahead(GuestProcess&, uint32_t nr, const CallArgs&);
static std::optional<int64_t> listed_ahead(GuestProcess&, const CallArgs&);
static std::optional<int64_t> flags_ahead(Ahead&, const CallArgs&);

void ReadAhead::note_ahead(Thread& t, const GuestCall& call, const Reply& reply) {
    auto& p = *t.process;
    bool reads = call.nr == SYS_read, same = reads && p.ahead && p.ahead->number == static_cast<int>(call.args[0]);
    auto until = std::chrono::steady_clock::now() + kHoldsFor;
    if (same) {
        auto& a = *p.ahead;
        auto bytes = reply.head.result;
        if (a.position) *a.position += std::max<int64_t>(bytes, 0);
        a.at_end = bytes > 0 && static_cast<uint64_t>(bytes) < call.args[2] && a.position == a.size;
        a.facts.reset();
        a.until = until;
    }
    if (reply.attachment.empty()) return;
    auto told = FileAhead::decode(reply.attachment);
    if (!told) return session_.link_ended(told.error());
    if (p.may_share) is_alone(p);           // a shell forks more than it opens
    p.may_tell = true;
    auto open_flags = call.args[call.nr == SYS_openat ? 2 : 1];
    bool only_reads = !reads && told->plain && FileAhead::reads_only(open_flags);
    if (only_reads) p.open->insert(static_cast<int>(reply.head.result));
    if (!reads) metadata_.note_known_file(*told, reply.attachment);
    bool knows_no_better = p.alone && !p.may_share && !p.lender.value;
    if (told->lib && (!knows_no_better || p.threads.size() > 1)) {            // another thread may use its number
        contents_.not_wanted(told->lib->file);
        told->lib.reset();
    }
    if (!knows_no_better) return;
    if (!same) drop_ahead(p);
    if (!p.ahead) p.ahead = std::make_unique<Ahead>();
    auto& a = *p.ahead;
    if (!reads) a.position = 0;
    a.number = static_cast<int>(reads ? static_cast<int64_t>(call.args[0]) : reply.head.result);
    a.tid = t.tid;
    a.facts = told->facts, a.size = S_ISREG(told->facts.st_mode) ? told->facts.st_size : 0, a.until = until;
    a.plain = told->plain;
    if (!reads) a.flags = a.flags_at_home = told->flags;
    if (!reads) a.read_only = only_reads, a.close_on_exec = (open_flags & O_CLOEXEC) != 0;
    if (!reads) a.is_directory = told->is_directory(), a.listed = 0;
    if (!reads || told->lib) a.beginning.assign(told->beginning.begin(), told->beginning.end()), a.is_whole = told->is_whole();
    if (!told->lib) return;
    drop_library(a);
    a.lib = {.file = told->lib->file, .executable = told->lib->executable, .content = {}};
    install_library(p, call.notification);               // its first mapping needn't wait for that
}

// Home has answered a call.
void ReadAhead::hear_of_others(const Thread& t, uint32_t nr) {
    auto& p = *t.process;
    if (p.ahead && p.ahead->tid != t.tid && !is_no_news(nr)) drop_ahead(p);
}

void ReadAhead::drop_library(Ahead& a) {
    if (a.lib && !a.lib->content) contents_.not_wanted(a.lib->file);
    a.lib.reset();
}

void ReadAhead::drop_ahead(Process& p) {
    if (!p.ahead) return;
    tell_position(*p.ahead);
    tell_flags(*p.ahead);
    drop_library(*p.ahead);
    p.ahead.reset();
}

void ReadAhead::tell_position(Ahead& a) {
    auto bytes = static_cast<uint64_t>(std::exchange(a.untold, 0));
    if (bytes) one_way_.tell_later({a.tid, SYS_lseek, {static_cast<uint64_t>(a.number), bytes, SEEK_CUR}});
    if (auto next = std::exchange(a.list_goes_on, std::nullopt))
        one_way_.tell_later({a.tid, SYS_lseek, {static_cast<uint64_t>(a.number), *next, SEEK_SET}});
}

void ReadAhead::tell_flags(Ahead& a) {
    if (a.flags == std::exchange(a.flags_at_home, a.flags)) return;
    one_way_.tell_later({a.tid, SYS_fcntl, {static_cast<uint64_t>(a.number), F_SETFL, static_cast<uint64_t>(a.flags)}});
}

// The program's next file mostly gets the same number.
void ReadAhead::close_ahead(Process& p, uint64_t notification) {
    auto& a = *p.ahead;
    p.free_numbers.closed(a.number);
    p.open->erase(a.number);
    a.untold = 0, a.flags = a.flags_at_home, a.list_goes_on.reset();
    one_way_.tell_later({a.tid, SYS_close, {static_cast<uint64_t>(a.number)}});
    if (p.installed->contains(a.number)) p.closed_there.insert(a.number);
    drop_ahead(p);
    p.listener->answer(notification, 0);
}

// False: home has to be asked.
bool ReadAhead::answered_ahead(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    if (!p.ahead) return false;
    auto& a = *p.ahead;
    if (t.tid != a.tid && is_no_news(nr) && static_cast<int>(args[0]) != a.number) return false;
    bool holds = t.tid == a.tid && std::chrono::steady_clock::now() < a.until && !p.frozen;
    auto its = nr == SYS_mmap ? 4 : nr == SYS_epoll_ctl ? 2 : 0;
    if (!holds || static_cast<int>(args[its]) != a.number) return drop_ahead(p), false;
    p.memory.through(t.tid);
    bool maps = nr == SYS_mmap && a.lib && is_plain_mapping(args, a.lib->executable);
    maps &= !(p.folds_cpus && (args[2] & PROT_EXEC));       // its code must be looked at first: see CpuNumbering
    if (maps && maps_ahead(p, notification, args)) return true;
    if (nr == SYS_close && a.read_only) return close_ahead(p, notification), true;
    if (auto result = known_ahead(p, nr, args)) return p.listener->answer(notification, *result), true;
    // These are home's to answer, but what is known stays true: see note_ahead. Through a shared mapping others may be heard.
    if (nr == SYS_read || (nr == SYS_mmap && (args[3] & MAP_TYPE) == MAP_PRIVATE)) tell_position(a), tell_flags(a);
    else drop_ahead(p);
    return false;
}

static std::optional<int64_t> known_ahead(GuestProcess& p, uint32_t nr, const CallArgs& args) {
    auto& a = *p.ahead;
    auto given = [&](uint64_t to, View bytes, int64_t result) {       // else home knows how far it gets
        return p.memory.write(GuestAddr(to), bytes) == bytes.size() ? std::optional(result) : std::nullopt;
    };
    auto facts = [&](uint64_t to) {
        return a.facts ? given(to, std::as_bytes(std::span(&*a.facts, 1)), 0) : std::nullopt;
    };
    auto read_from = [&](uint64_t position) -> std::optional<int64_t> {
        if (args[2] == 0 || position > a.beginning.size() || a.is_directory) return std::nullopt;
        auto rest = View(a.beginning).subspan(position);
        if (args[2] > rest.size() && !a.is_whole) return std::nullopt;
        auto bytes = rest.first(std::min<uint64_t>(args[2], rest.size()));
        return given(args[1], bytes, static_cast<int64_t>(bytes.size()));
    };
    switch (nr) {
        case SYS_fstat: return facts(args[1]);
        case SYS_newfstatat: {
            std::byte path{1};
            bool itself = args[3] == AT_EMPTY_PATH && p.memory.read(GuestAddr(args[1]), std::span(&path, 1)) == 1;
            return itself && path == std::byte{0} ? facts(args[2]) : std::nullopt;
        }
        case SYS_ioctl:
            return args[1] == TCGETS && a.facts && is_no_device(*a.facts) ? std::optional<int64_t>(-ENOTTY) : std::nullopt;
        case SYS_fcntl: return flags_ahead(a, args);
        case SYS_epoll_ctl: {                        // Go asks that of every file; the kernel looks at the event first
            std::array<std::byte, 12> event;
            bool refused = args[1] == EPOLL_CTL_ADD && static_cast<int>(args[0]) == p.epoll && a.plain;
            return refused && p.memory.read(GuestAddr(args[3]), event) == event.size() ? std::optional<int64_t>(-EPERM) : std::nullopt;
        }
        case SYS_getdents64: return listed_ahead(p, args);
        case SYS_lseek: {
            if (a.is_directory) return std::nullopt;
            if (args[1] == 0 && args[2] == SEEK_CUR && a.size) return a.position;
            if (!a.position || !a.read_only || args[2] > SEEK_END) return std::nullopt;
            auto distance = static_cast<int64_t>(args[1]);
            if (distance < -a.size || distance > a.size) return std::nullopt;
            auto to = distance + (args[2] == SEEK_CUR ? *a.position : args[2] == SEEK_END ? a.size : 0);
            if (to < 0 || to > a.size) return std::nullopt;
            a.untold += to - *a.position, a.position = to, a.at_end = false;
            return to;
        }
        case SYS_read: {
            if (a.at_end) return 0;
            auto result = a.position ? read_from(static_cast<uint64_t>(*a.position)) : std::nullopt;
            if (result) *a.position += *result, a.untold += *result;
            return result;
        }
        case SYS_pread64: return read_from(args[3]);
        default: return std::nullopt;
    }
}

// As many names as there is room for.
static std::optional<int64_t> listed_ahead(GuestProcess& p, const CallArgs& args) {
    auto& a = *p.ahead;
    if (!a.is_directory || !a.is_whole) return std::nullopt;
    auto rest = View(a.beginning).subspan(a.listed);
    auto room = static_cast<uint32_t>(args[2]);
    size_t bytes = 0;
    auto next = a.list_goes_on;
    for (auto e = entry_at(rest, 0); e.bytes && bytes + e.bytes <= room; e = entry_at(rest, bytes)) bytes += e.bytes, next = e.next;
    if ((bytes == 0 && !rest.empty()) || p.memory.write(GuestAddr(args[1]), rest.first(bytes)) != bytes) return std::nullopt;
    a.listed += bytes, a.list_goes_on = next;
    a.facts.reset();
    return static_cast<int64_t>(bytes);
}

// O_NONBLOCK means nothing to a file: who sets it and takes it back has changed nothing.
static std::optional<int64_t> flags_ahead(Ahead& a, const CallArgs& args) {
    constexpr int settable = O_APPEND | O_NONBLOCK | O_DIRECT | O_NOATIME | O_ASYNC;
    if (args[1] == F_GETFL) return a.flags;
    if (args[1] == F_GETFD && a.close_on_exec) return *a.close_on_exec ? FD_CLOEXEC : 0;
    auto flags = (static_cast<int>(args[2]) & settable) | (a.flags & ~settable);
    if (args[1] != F_SETFL || !a.plain || ((flags ^ a.flags) & ~O_NONBLOCK)) return std::nullopt;
    a.flags = flags;
    return 0;
}

bool ReadAhead::maps_ahead(Process& p, uint64_t notification, const CallArgs& args) {
    if (args[5] >= p.ahead->lib->file.bytes || !install_library(p, notification)) return false;
    p.listener->proceed(notification);
    return true;
}

// Puts its content at the number that it has been opened at, if this node has it. Whatever stands there may be another file's.
bool ReadAhead::install_library(Process& p, uint64_t notification) {
    auto number = p.ahead->number;
    auto& l = *p.ahead->lib;
    if (l.installed) return true;
    if (!l.content && !contents_.known(l.file)) return false;
    if (!l.content) contents_.want(l.file, [&](Result<SharedFd> content) { l.content = *content; });
    if (!p.listener->install(notification, l.content->get(), number)) return false;
    p.installed->insert(number), p.closed_there.erase(number);
    return l.installed = true;
}

void ReadAhead::join(GuestRegistry& registry) {
    registry.add(this, {
        .quiesce = [this](Process& p, const MigrationState& state) {
            if (state.phase() == MigrationPhase::freezing) drop_ahead(p);
            return Status();
        },
        .forget = [this](Process& p, ProgramEnd end) {
            if (end == ProgramEnd::exit) drop_ahead(p);
        }});
}

}  // namespace omx
