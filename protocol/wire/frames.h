// Every message of the link: one enum value, one struct, one row in docs/internals/protocol.md.
// Frame on the wire: FrameHeader, then `length` bytes of body. encode() gives the body only.
// Whatever comes from the peer is checked, never asserted: decode() refuses trailing or missing bytes.
#pragma once
#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/wire/scheduling.h"
#include "protocol/wire/twin.h"
#include "protocol/base/types.h"
#include "protocol/wire/version.h"
#include <array>
#include <signal.h>
#include <vector>

namespace omx {

constexpr size_t kMostTold = 1024;           // calls of one thread that nobody waits for, between two that have a reply
constexpr uint32_t kMaxFrameBytes = 64u << 20;     // bounds what is allocated before a frame is understood

// Numbers that are missing here may have been used by earlier releases. New frames get higher ones.
enum class FrameType : uint16_t {
    hello = 1,        // both ways, first
    refuse = 2,       // node -> home, instead of hello: one sentence why; the link then closes
    call = 10,        // node -> home: a guest's system call (body: protocol/syscalls/marshal.h)
    reply = 11,       // home -> node: its answer
    image = 12,       // home -> node: take in this process (first launch, or after a successful exec)
    image_done = 13,  // node -> home: the image runs, or why it can't
    signal = 14,      // home -> node: deliver this signal to the guest
    kill = 15,        // home -> node: end this guest process now; answered by gone
    gone = 16,        // node -> home: the guest process has ended; nothing of it runs any more
    lost = 17,        // node -> home: the guest was ended for a reason a person must read ("not yet", out of memory …)
    file_get = 18,    // node -> home: content of a file known by handle
    file_data = 19,   // home -> node (bulk)
    file_done = 20,   // node -> home: handle no longer needed
    freeze = 21,      // home -> node: stop (or thaw) a guest process: job control at home
    mask = 22,        // node -> home: the thread's signal mask changed natively (it is in a handler)
    ping = 23,        // both ways, answered by pong with the same body; tests and latency measurements
    pong = 24,
    undo = 28,        // node -> home: a clone could not be made here: its half at home goes, unseen
    raise = 29,       // node -> home: a timer that the node keeps has run out: its signal (body as of signal)
    leave = 30,       // node -> home: this guest stands still and wants to come home
    let_come = 31,    // home -> node: nothing more comes for it: replies, signals stay here from now on
    homecoming = 32,  // node -> home: its image, without the contents of its memory
    ready = 33,       // both ways, to where it comes from: its memory is mapped, send what is in it
    pages = 34,       // both ways, bulk: contents of its memory
    proc_ask = 35,    // home -> node: what a file of /proc/PID says there, or is to be told
    proc_told = 36,   // node -> home: that
    clock_ask = 37,   // node -> home: what do your clocks show?
    clock = 38,       // home -> node: this (an answer, or because they have been set, or to be asked again)
    written = 39,     // home -> node: what was written at home belongs to this guest's memory (body as of pages)
    come = 40,        // home -> node: have this guest leave, for a reason of home's
    scheduling = 44,  // home -> node: how home's kernel schedules a guest's thread from now on
    shared = 45,      // both ways: what has changed in a file that guests have mapped shared (protocol/wire/twin.h)
    shared_done = 46, // node -> home: no guest has it mapped any more
    shared_over = 47, // home -> node: it can't be away any longer, who has it mapped comes home
    arrival = 48,     // home -> node: take in this process, which was running at home
    go_on = 49,       // home -> node: what was its process here is its deputy now: its guest runs (body as of kill)
    expect = 50,      // both ways: this process may come: have the files that it maps, and room for its memory
    expected = 51,    // both ways: they are here
    rejoin = 52,      // home -> node, first on a connection over which a broken link is to go on
    rejoined = 53,    // node -> home, there: it does
    seen = 54,        // both ways: nothing but what each header says, for want of another frame
    over = 56,        // home -> node: the job is, and nobody will join its link anew
    pages_ahead = 57, // both ways, bulk: as pages, while it still runs where it comes from
    stays = 59,       // home -> node: who was to come home can't, and goes on there (body as of kill)
    used = 58,        // both ways: CPU time that a process, or a child of one, has used on nodes
    neighboured = 61, // node -> home: there is a peer link for the guest's pages, or can't be (body as of expected)
    passed = 63,      // node -> home: so many bytes have gone over the peer link
    ending = 64,      // node -> home: it is to end, and waits until this job has left it
    held = 65,        // both ways, to where it comes from: these pages of it are here already, from an earlier journey
    to_come = 66,     // both ways: for these pages it is going to stand still: make them now; answered by expected
    evict = 69,       // node -> home: this guest has to leave, for any place that has room
    delegation = 71,  // both ways: messages about descriptors that the node serves (protocol/delegation/messages.h)
    mapping = 72,     // both ways: messages about shared mappings (protocol/delegation/mapping_messages.h)
    files = 73,       // between a mount and a node's file server (protocol/files/requests.h)
    checkpoint = 74,  // both ways, and to a command: messages about checkpoints (protocol/recovery/messages.h)
    cache = 75,       // both ways: messages of the file cache (protocol/metadata/messages.h)
    names = 76,       // home -> node: directory entries and attributes, and their invalidations (protocol/metadata/names.h)
    pace = 77,        // home -> node: with id 1 it holds back this guest's pages, and with 0 it goes on
    pieces = 79,      // both ways, and to a piece cache: messages about pieces of big files (protocol/pieces/messages.h)
    join_peer = 81,   // node -> node: opens a peer link (remote/links/peers/peer_links.h)
    route = 82,       // home -> node: a peer link for a guest's pages (protocol/security/route_messages.h)
    compressed = 83,  // both ways: another frame, which the link unpacks
    // Between a supervisor and the commands that ask it for something (supervisor/links/control/control.h), on one machine:
    ask = 41,         // command -> supervisor
    placed = 42,      // supervisor -> command: where a process is
    moved = 43,       // supervisor -> command: how far what was asked for is
    library = 70,     // libomxsup -> supervisor: a request as text (docs/reference/library.md)
    daemon = 68,      // both ways between a daemon and its local clients (protocol/cluster/daemon_messages.h)
};
// The id of an `ending` frame from a node that goes on without guests.
constexpr uint64_t kNodeExpels = 1;
const char* name(FrameType);      // "unknown" for a number that is none of these
bool known(FrameType);

struct FrameHeader {          // 16 bytes, no padding
    uint32_t length;          // of the body, in bytes
    uint16_t type;            // FrameType
    uint16_t seen;            // how many frames its sender has received, modulo 2^16 (Link::keep_unseen); else 0
    uint64_t id;              // call and reply: which call; file_*, proc_*: which request; else 0
};
static_assert(sizeof(FrameHeader) == 16);

// What a CPU offers, as far as a program can see it without privilege: raw CPUID leaves in a fixed order
// (see loader/os/cpu.h) so that the check "node within home" is one masked comparison.
using CpuFeatures = std::array<uint32_t, 32>;

// What a further connection must say to belong to a session, known to the session's two ends only.
using SessionToken = std::array<uint8_t, 16>;

// The hard resource limits of a node's processes, in bytes and seconds. UINT64_MAX is no limit.
struct HardLimits {
    uint64_t stack = UINT64_MAX, data = UINT64_MAX, address_space = UINT64_MAX, cpu = UINT64_MAX;
};

// Of a version that we don't speak decode() gives the number alone: the caller must look at it first.
struct Hello {
    uint32_t version = kProtocolVersion;
    uint32_t uid = 0;               // effective uid of the sender
    uint32_t pid_max = 0;           // home: greatest pid that may occur; node: greatest it can give
    uint32_t job = 0;               // home: a number for logs (pid of the supervisor)
    uint32_t cpus = 0, memory_nodes = 0;      // home: numbers of its CPUs and memory nodes are below these
                                              // node: as many CPUs may its guests use
    CpuFeatures cpu{};
    std::string host;               // name of the node / of the home
    std::string kernel;             // uname -r
    std::string command;            // home: command line of the job, for the node's log and its policy
    std::string boot_id;            // /proc/sys/kernel/random/boot_id of home: part of every file's identity
    int64_t asked = 0;              // node: as in ClockAsk, which home answers right behind the hellos
    uint32_t grace_s = 0;           // home: for so long it tries to join a broken link anew; 0: it doesn't
    SessionToken token{};           // node: what home must say then
    bool allows_richer_cpu = false; // home: guests may see CPU features that home lacks
    Features features{};
    HardLimits hard_limits{};       // node: only with Feature::has_limits

    void encode(Writer&) const;
    static Result<Hello> decode(View);
};

// Refuse: text only.
struct Refuse { std::string reason; void encode(Writer&) const; static Result<Refuse> decode(View); };

// `image` is an encoded Image (loader/image/image.h). `tid` is the thread that called execve (its number before the
// exec; afterwards the process's only thread has tid == pid). `is_exec`: the guest `pid` exists on the node and is
// at its execve; else the worker makes a new stub.
struct ImageFrame {
    HomePid pid;
    HomeTid tid;
    bool is_exec = false;
    bool uses_names = false;              // unused
    View image;
    void encode(Writer&) const;
    void encode_head(Writer&) const;      // all but the bytes of `image`, which follow: the link saves their copy
    View tail() const { return image; }
    static Result<ImageFrame> decode(View);
};
struct ImageDone {
    HomePid pid;
    std::string error;      // empty: it runs
    void encode(Writer&) const;
    static Result<ImageDone> decode(View);
};

// tid 0: process-directed (the node's kernel chooses the thread). info.si_signo is the signal.
struct SignalFrame {
    HomePid pid;
    HomeTid tid;
    siginfo_t info{};
    void encode(Writer&) const;
    static Result<SignalFrame> decode(View);
};
struct KillFrame { HomePid pid; void encode(Writer&) const; static Result<KillFrame> decode(View); };

// wait_status as of waitpid(2). cpu_us: user + system time on the node; max_rss_kib there.
// On all nodes so far: by a process itself, and by its children that it has waited for.
struct CpuTimeUsed {
    uint64_t user_us = 0, system_us = 0, childrens_user_us = 0, childrens_system_us = 0;
};
struct UsedFrame {
    HomePid pid;
    CpuTimeUsed in_all;
    void encode(Writer&) const;
    static Result<UsedFrame> decode(View);
};
struct GoneFrame {
    HomePid pid;
    int32_t wait_status = 0;
    uint64_t user_us = 0, system_us = 0, max_rss_kib = 0, wall_us = 0;      // of this guest, the node's own work included
    CpuTimeUsed in_all{};
    void encode(Writer&) const;
    static Result<GoneFrame> decode(View);
};
// The guest is already gone when this is sent. `reason` is a full line without "omxsup: " and newline.
// `call` names the system call for --stats when it is a "not yet", else "".
struct LostFrame {
    HomePid pid;
    std::string reason;
    std::string call;
    void encode(Writer&) const;
    static Result<LostFrame> decode(View);
};

struct FileGet {
    uint64_t handle = 0, offset = 0;
    uint64_t bytes = 0;
    void encode(Writer&) const;
    static Result<FileGet> decode(View);
};
// Answers a FileGet, in one or more frames of the same id with rising offsets; `last` ends it. A short file ends early.
// error: errno of home's read, 0 if fine.
struct FileData {
    uint64_t handle = 0, offset = 0;
    int32_t error = 0;
    bool last = false;
    View data;
    void encode(Writer&) const;
    void encode_head(Writer&) const;
    View tail() const { return data; }
    static Result<FileData> decode(View);
};
struct FileDone { uint64_t handle = 0; void encode(Writer&) const; static Result<FileDone> decode(View); };
struct FreezeFrame {
    HomePid pid;
    bool frozen = false;
    void encode(Writer&) const;
    static Result<FreezeFrame> decode(View);
};
struct MaskFrame {
    HomeTid tid;
    uint64_t mask = 0;
    void encode(Writer&) const;
    static Result<MaskFrame> decode(View);
};

struct SchedulingFrame {
    HomeTid tid;
    Scheduling scheduling;
    void encode(Writer&) const;
    static Result<SchedulingFrame> decode(View);
};

// The first frame, `rejoin` or `join_peer`, of a connection that belongs to a session. As with hello, of a
// version that we don't speak the number alone is decoded.
struct JoinHello {
    static constexpr size_t kBytes = 28;
    uint32_t version = kProtocolVersion;
    SessionToken token{};
    uint64_t number = 0;            // how many frames of the link home has received; the id of a ticket
    void encode(Writer&) const;
    static Result<JoinHello> decode(View);
};
// So many frames of the link the node has received.
struct Rejoined {
    static constexpr size_t kBytes = 8;
    uint64_t frames = 0;
    void encode(Writer&) const;
    static Result<Rejoined> decode(View);
};
// `pid` is the process that home made for a clone of thread `caller`; or the caller's own: then it is the thread that it made
// for the call of the id `call`, at most so many calls ago.
constexpr size_t kMostThreadsAhead = 3;
struct UndoFrame {
    HomePid pid;
    HomeTid caller;
    uint64_t call = 0;
    void encode(Writer&) const;
    static Result<UndoFrame> decode(View);
};

// Why a guest comes home: `reason` is a sentence for a person, `call` the name of the call that it is about to make.
// `dies`: the thread that is to die there, of the one signal in its image; 0: it lives on.
struct LeaveFrame {
    HomePid pid;
    std::string reason, call;
    HomeTid dies;
    uint64_t memory_bytes = 0;      // private and anonymous
    void encode(Writer&) const;
    static Result<LeaveFrame> decode(View);
};
// The node repeats it for as long as the guest is beyond a limit.
struct EvictFrame {
    HomePid pid;
    uint64_t memory_bytes = 0;
    std::string reason;
    void encode(Writer&) const;
    static Result<EvictFrame> decode(View);
};
// A guest is wanted at home: answered by leave, sooner or later, unless it ends or executes something.
struct ComeFrame {
    HomePid pid;
    std::string reason;
    void encode(Writer&) const;
    static Result<ComeFrame> decode(View);
};
// `image` is an encoded Image (loader/image/image.h) of all its threads. `monotonic`: what its clock showed when all stood
// still; it must not show less when it goes on.
struct HomecomingFrame {
    HomePid pid;
    int64_t monotonic = 0;
    std::vector<AddressRange> in_place;        // as of arrival
    View image;
    void encode(Writer&) const;
    static Result<HomecomingFrame> decode(View);
};
// `whole`: of the image's files those that home can't map, so that the pages of their mappings must all travel.
struct ReadyFrame {
    HomePid pid;
    std::vector<uint32_t> whole;
    void encode(Writer&) const;
    static Result<ReadyFrame> decode(View);
};
// A run of its memory. The last frame may be empty.
struct PagesFrame {
    HomePid pid;
    uint64_t address = 0;
    bool last = false;
    View data;
    void encode(Writer&) const;
    void encode_head(Writer&) const;
    View tail() const { return data; }
    static Result<PagesFrame> decode(View);
};

// About a file of /proc of a guest (loader/dump/proc_view.h has their numbers): its whole text, or so many bytes at an offset.
// With `data` these are written there. `task` is the process, or one thread of it.
struct ProcAsk {
    HomePid pid;
    HomeTid task;
    uint8_t file = 0;
    bool of_thread = false;                // as in /proc/PID/task/TID
    bool write = false;
    uint64_t offset = 0;
    uint32_t bytes = 0;
    View data;
    void encode(Writer&) const;
    static Result<ProcAsk> decode(View);
};
// Answers the ProcAsk of that id. error: an errno, or 0. `written` bytes of what was to be written have been.
struct ProcTold {
    int32_t error = 0;
    uint32_t written = 0;
    View data;
    void encode(Writer&) const;
    static Result<ProcTold> decode(View);
};

// `asked` is the node's own business: when it asked, by its clock. It comes back with the answer.
struct ClockAsk {
    int64_t asked = 0;
    uint32_t at_work = 0;            // tasks that run on the node, or would like to: this job's and others'
    void encode(Writer&) const;
    static Result<ClockAsk> decode(View);
};
// Home's clocks, read at one moment: CLOCK_MONOTONIC in nanoseconds, and how far the others are ahead of it. `asked`: 0
// if nobody has asked.
struct ClockFrame {
    int64_t asked = 0;
    int64_t monotonic = 0;
    int64_t realtime = 0, tai = 0, boottime = 0, raw = 0;
    void encode(Writer&) const;
    static Result<ClockFrame> decode(View);
};

// What home knows of a file whose content the node wants (exec images, private mappings).
// `key` decides whether the node's cache may answer: two equal keys of one home mean equal content.
// cacheable is false for files changed within the last two clock ticks (racy-git rule) or that somebody writes.
struct FileKey {
    uint64_t handle = 0;            // for requests of its content, valid until FileDone
    uint64_t device = 0, inode = 0, bytes = 0;
    int64_t mtime_ns = 0, ctime_ns = 0;
    bool cacheable = false;
    void encode(Writer&) const;
    static FileKey read(Reader&);
    bool same_content(const FileKey& o) const {
        return device == o.device && inode == o.inode && bytes == o.bytes && mtime_ns == o.mtime_ns &&
               ctime_ns == o.ctime_ns;
    }
};

// What a command wants of a supervisor, of process `pid` (0: of all). Its version is treated as that of hello.
// `whose`: only whether it is of this job. `call_off`: the journey that was asked for over this connection, if that can be.
// `balance`: the balancer places it from now on.
enum class Wish : uint8_t { list = 1, home = 2, detach = 3, away = 4, next_node = 5, whose = 6, call_off = 7, balance = 8, steer = 9 };
struct AskFrame {
    uint32_t version = kProtocolVersion;
    Wish wish = Wish::list;
    HomePid pid;
    std::string place;          // of `away`: the node, by name or address; of `next_node`: its address as numbers
    bool by_balancer = false;   // A user's request pins the process, and the balancer's does not. It is the wish's top bit.
    void encode(Writer&) const;
    static Result<AskFrame> decode(View);
};
// `place`: "home", or the name of a node. `why`: the reason for that, or what it waits for.
struct PlacedFrame {
    HomePid pid;
    std::string program, place, why;
    uint64_t calls = 0;         // forwarded
    uint64_t since_ms = 0;      // it has been there for so long
    uint64_t calls_s = 0;       // of late: since somebody asked last
    uint32_t moves = 0;         // there and back are two
    uint64_t cpu_ms = 0;        // used on both sides
    uint64_t resident_bytes = 0;
    bool locked = false;
    void encode(Writer&) const;
    static Result<PlacedFrame> decode(View);
};
// A thread in a sleep that its kernel goes on with, and of which nobody else could find out when it is over
// (supervisor/process/blocked_calls/interrupted_calls.h).
struct LeftAsleep {
    HomeTid tid;
    uint64_t stack = 0, code = 0, nr = 0;
    uint64_t until_ns = 0;      // CLOCK_MONOTONIC
};
constexpr size_t kMostAsleep = 1 << 14;
struct MovedFrame {
    enum class Step : uint8_t { under_way, done, failed, other_node };
    Step step = Step::under_way;
    uint64_t bytes = 0;         // of its memory that have come
    uint64_t still_us = 0;      // for so long it has stood still
    std::string text;           // what is waited for; why it failed; the address of the job's node that was named, or else the name of its own
    std::vector<LeftAsleep> asleep;    // of who has been let go of, for a supervisor that takes it on next
    void encode(Writer&) const;
    static Result<MovedFrame> decode(View);
};
// While it still runs at home, or executes its program: what is done by then on the node needn't be while it stands still.
// `rooms`: parts of its memory that begin to come at once, while it runs (loader/pages/precopy.h).
struct Room {
    AddressRange range;
    bool no_reserve = false;    // as MAP_NORESERVE
};
constexpr size_t kMostRooms = 160, kMostInPlace = 1 << 14;
using DigestSeed = std::array<uint8_t, 16>;
using PageDigest = std::array<uint64_t, 2>;    // see loader/pages/page_digests.h
// What a process shares with other forks of its parent (docs/internals/families.md).
struct Family {
    uint64_t lineage = 0;
    DigestSeed seed{};                  // for all digests of this migration; it lasts, so that a base is hashed once
    std::vector<AddressRange> rooms{};  // those that have shared pages
    explicit operator bool() const { return lineage != 0; }
};
constexpr size_t kMostRoomsWithFamily = 4096;
// Who a process is inside a pid namespace of its own (docs/internals/containers.md). Only with Feature::containers.
struct InnerPid {
    uint64_t pid_namespace = 0;         // its inode at home
    pid_t pid = 0;
    explicit operator bool() const { return pid_namespace != 0; }
    bool operator==(const InnerPid&) const = default;
};
struct ExpectFrame {
    HomePid pid;
    std::vector<FileKey> files;
    std::vector<Room> rooms;
    DigestSeed seed{};
    SessionToken former{};      // of its last session on this node; zeroes: none
    Family family{};            // only with Feature::families
    InnerPid inner{};
    void encode(Writer&) const;
    static Result<ExpectFrame> decode(View);
};
// One digest for each page from `address` on, by the `seed` of the expect that this answers. Without any: it is still at work.
struct HeldFrame {
    HomePid pid;
    DigestSeed seed{};
    uint64_t address = 0;
    std::vector<PageDigest> digests{};
    void encode(Writer&) const;
    static Result<HeldFrame> decode(View);
};
struct ToComeFrame {
    HomePid pid;
    std::vector<AddressRange> pages;
    void encode(Writer&) const;
    static Result<ToComeFrame> decode(View);
};
struct PassedFrame {
    HomePid pid;
    uint64_t bytes = 0;
    void encode(Writer&) const;
    static Result<PassedFrame> decode(View);
};
// `has_rooms`: all of them. `stop_and_copy`: it wants no pages ahead.
struct ExpectedFrame {
    HomePid pid;
    bool has_rooms = false, stop_and_copy = false;
    void encode(Writer&) const;
    static Result<ExpectedFrame> decode(View);
};
// Behind the FileKey in home's answer to an mmap of a file that both ends will have. `writable`: the guest's descriptor
// is. `grant` counts these answers for this file, so that both know of which one a shared_done can't know.
struct SharedGrant {
    bool writable = false;
    uint32_t grant = 0;
    uint64_t number = 0;            // of the last change that `content` has, see SharedFrame
    View content;
    void encode(Writer&) const;
    static SharedGrant read(Reader&);
};
// A process that was running at home. Its files are the image's, but for those that it has mapped shared.
struct ArrivalFrame {
    struct Shared { FileKey file; SharedGrant grant; };
    HomePid pid;
    int64_t monotonic = 0;          // as of homecoming
    std::vector<Shared> shared;
    std::vector<AddressRange> in_place;        // in its rooms: what has come there is right, but for the pages that follow
    View image;
    void encode(Writer&) const;
    static Result<ArrivalFrame> decode(View);
};
// `number`: home counts the frames that it sends of this file; the node says which one it has seen last. `bytes`: from
// home the file's size, from the node 0. Changes ascend and don't overlap.
struct SharedFrame {
    uint64_t handle = 0, number = 0, bytes = 0;
    std::vector<Change> changes;
    void encode(Writer&) const;
    static Result<SharedFrame> decode(View);
};
struct SharedDone {
    uint64_t handle = 0;
    uint32_t grant = 0;
    void encode(Writer&) const;
    static Result<SharedDone> decode(View);
};
struct SharedOver {
    uint64_t handle = 0;
    std::string reason;
    void encode(Writer&) const;
    static Result<SharedOver> decode(View);
};

template <class Frame> Bytes encode_frame(const Frame& f) { Bytes b; Writer w(b); f.encode(w); return b; }
// With its header, for a connection that isn't a link yet.
template <class Frame> Bytes whole_frame(FrameType type, const Frame& f) {
    auto body = encode_frame(f);
    Bytes b;
    Writer w(b);
    w.put(FrameHeader{static_cast<uint32_t>(body.size()), static_cast<uint16_t>(type), 0, 0});
    w.raw(body.data(), body.size());
    return b;
}

}  // namespace omx
