// The bodies of frames. A struct's members are its fields on the wire, so none may be added, moved or resized within a
// version. `is_sound` says what the decoder insists on. A pid must be positive, as kill(2) takes others for groups.
#pragma once
#include "protocol/base/types.h"
#include "protocol/wire/codec.h"
#include "protocol/wire/frame_type.h"
#include "protocol/wire/scheduling.h"
#include "protocol/wire/twin.h"
#include "protocol/wire/version.h"

namespace omx {

constexpr size_t kMostTold = 1024;  // One-way calls of a thread between two that have a reply.

using NameText = codec::Text<256>;
using LineText = codec::Text<4096>;

// Only the version's place is common to all versions. Of one that we do not speak, the number alone is decoded, so
// that the receiver can refuse it properly. The next version may append fields.
void visit_versioned(auto& visit, uint32_t& version, auto&& visit_rest) {
    visit(version);
    if (agreed_version(version)) visit_rest();
    if (!agreed_version(version) || version > kProtocolVersion) visit.skip_rest();
}

// ---- the link ----

// CPUID leaves in a fixed order (loader/os/cpu.h), so that two CPUs are compared by a mask.
using CpuFeatures = std::array<uint32_t, 32>;
// A further connection says it to belong to a session. Only the session's two ends know it.
using SessionToken = std::array<uint8_t, 16>;

// The hard resource limits of a node's processes, in bytes and seconds. UINT64_MAX is no limit.
struct HardLimits {
    uint64_t stack = UINT64_MAX, data = UINT64_MAX, address_space = UINT64_MAX, cpu = UINT64_MAX;
};

struct Hello {
    uint32_t version = kProtocolVersion;
    uint32_t uid = 0;      // The sender's effective one.
    uint32_t pid_max = 0;  // home: the greatest pid that may occur; node: the greatest that it can give
    uint32_t job = 0;      // home: the supervisor's pid, for logs
    // home: the numbers of its CPUs and memory nodes are below these; node: how many CPUs its guests may use
    uint32_t cpus = 0, memory_nodes = 0;
    CpuFeatures cpu{};
    NameText host, kernel;
    codec::Text<128 << 10> command;  // home: the job's command line, for the node's log and policy
    NameText boot_id;                // Home's is part of every file's identity.
    int64_t asked = 0;               // node: as in ClockAsk, which home answers right behind the hellos
    uint32_t grace_s = 0;            // home: how long it tries to resume a broken link
    SessionToken token{};            // node: what home must say then
    bool allows_richer_cpu = false;  // home: guests may see CPU features that home lacks
    Features features{};
    HardLimits hard_limits{};

    void visit_fields(auto&& visit) {
        visit_versioned(visit, version, [&] {
            visit(uid, pid_max, job, cpus, memory_nodes, cpu, asked, grace_s, token, host, kernel, command, boot_id,
                  allows_richer_cpu, features);
            if (features.has(Feature::has_limits)) visit(hard_limits);
        });
    }
};

// How a daemon refuses to resume a link that it does not know. Its name tells home that no other machine has answered.
std::string job_has_ended_on(std::string_view node);

struct Refuse {
    LineText reason;
};

// The first frame, `rejoin` or `join_peer`, of a connection that belongs to a session.
struct JoinHello {
    static constexpr size_t kBytes = 28;
    uint32_t version = kProtocolVersion;
    SessionToken token{};
    uint64_t number = 0;  // How many frames of the link home has received, or the id of a ticket.

    void visit_fields(auto&& visit) {
        visit_versioned(visit, version, [&] { visit(token, number); });
    }
};

struct Rejoined {
    static constexpr size_t kBytes = 8;
    uint64_t frames = 0;  // That the node has received on the link.
};

// ---- the life of guests ----

struct ImageFrame {
    HomePid pid;
    HomeTid tid;              // The thread that called execve, by its id before the call.
    bool is_exec = false;     // The guest exists and waits in its execve. Otherwise the worker makes a stub.
    bool uses_names = false;  // Unused.
    View image;               // loader/image/image.h
    static constexpr auto kTail = &ImageFrame::image;
    [[nodiscard]] bool is_sound() const { return pid.value > 0 && tid.value > 0; }
};

struct ImageDone {
    HomePid pid;
    LineText error;  // Empty: it runs.
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

struct SignalFrame {
    HomePid pid;
    HomeTid tid;  // 0: the node's kernel chooses the thread.
    siginfo_t info{};
    [[nodiscard]] bool is_sound() const;
};

struct KillFrame {
    HomePid pid;
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

// On all nodes so far, by a process itself and by the children that it has waited for.
struct CpuTimeUsed {
    uint64_t user_us = 0, system_us = 0, childrens_user_us = 0, childrens_system_us = 0;
};

struct UsedFrame {
    HomePid pid;
    CpuTimeUsed in_all;
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

struct GoneFrame {
    HomePid pid;
    int32_t wait_status = 0;
    uint64_t user_us = 0, system_us = 0, max_rss_kib = 0, wall_us = 0;  // Of this guest, with the node's own work.
    CpuTimeUsed in_all{};
    [[nodiscard]] bool is_sound() const;
};

// The guest is already gone.
struct LostFrame {
    HomePid pid;
    LineText reason;
    NameText call;  // For --stats, if an unsupported call is the cause.
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

struct FreezeFrame {
    HomePid pid;
    bool frozen = false;
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

struct MaskFrame {
    HomeTid tid;
    uint64_t mask = 0;
    [[nodiscard]] bool is_sound() const { return tid.value > 0; }
};

struct SchedulingFrame {
    HomeTid tid;
    Scheduling scheduling;
    [[nodiscard]] bool is_sound() const { return tid.value > 0 && scheduling.sound(); }
};

// `pid` is the process that home made for a clone of thread `caller`. If it is the caller's own, the frame means the
// thread that home made for the call with the id `call`, at most kMostThreadsAhead calls ago.
constexpr size_t kMostThreadsAhead = 3;
struct UndoFrame {
    HomePid pid;
    HomeTid caller;
    uint64_t call = 0;
    [[nodiscard]] bool is_sound() const { return pid.value > 0 && caller.value > 0; }
};

// ---- files ----

// What home knows of a file whose content the node wants. Two equal keys of one home mean equal content.
struct FileKey {
    uint64_t handle = 0;  // For requests of its content, until FileDone.
    uint64_t device = 0, inode = 0, bytes = 0;
    int64_t mtime_ns = 0, ctime_ns = 0;
    bool cacheable = false;  // False if it has changed within the last two clock ticks, or has a writer.

    [[nodiscard]] bool is_sound() const { return bytes <= INT64_MAX; }
    [[nodiscard]] bool same_content(const FileKey& other) const {
        return device == other.device && inode == other.inode && bytes == other.bytes && mtime_ns == other.mtime_ns &&
               ctime_ns == other.ctime_ns;
    }
};

struct FileGet {
    uint64_t handle = 0, offset = 0, bytes = 0;
    // The sum of the two fits an off_t.
    [[nodiscard]] bool is_sound() const { return offset <= INT64_MAX && bytes <= INT64_MAX - offset; }
};

// Answers a FileGet, in one or more frames of its id with rising offsets. A short file ends early.
struct FileData {
    uint64_t handle = 0, offset = 0;
    int32_t error = 0;  // The errno of home's read, or 0.
    bool last = false;
    View data;
    static constexpr auto kTail = &FileData::data;
    [[nodiscard]] bool is_sound() const;
};

struct FileDone {
    uint64_t handle = 0;
};

// Follows the FileKey in home's reply to an mmap of a file that both ends will have.
struct SharedGrant {
    bool writable = false;  // As the guest's descriptor.
    uint32_t grant = 0;     // Counts these replies for the file, so that a SharedDone tells which it has seen.
    uint64_t number = 0;    // Of the last SharedFrame that `content` includes.
    View content;
    [[nodiscard]] bool is_sound() const { return content.size() <= kMaxSharedBytes; }
};

struct SharedFrame {
    uint64_t handle = 0;
    uint64_t number = 0;          // Home counts its frames for this file, and the node names the last that it has seen.
    uint64_t bytes = 0;           // From home the file's size, and from the node 0.
    std::vector<Change> changes;  // They ascend and do not overlap.
    [[nodiscard]] bool is_sound() const;
};

struct SharedDone {
    uint64_t handle = 0;
    uint32_t grant = 0;
};

struct SharedOver {
    uint64_t handle = 0;
    LineText reason;
};

// ---- migration ----

constexpr size_t kMostRooms = 160, kMostRoomsWithFamily = 4096, kMostInPlace = 1 << 14;
using DigestSeed = std::array<uint8_t, 16>;
using PageDigest = std::array<uint64_t, 2>;

// A part of a process's memory that is pre-copied (loader/pages/precopy.h).
struct Room {
    AddressRange range;
    bool no_reserve = false;  // As MAP_NORESERVE.
};

// What a process shares with other forks of its parent (docs/internals/families.md).
struct Family {
    uint64_t lineage = 0;
    DigestSeed seed{};                  // For all digests of this migration. It lasts, so that a base is hashed once.
    std::vector<AddressRange> rooms{};  // Those that have shared pages.
    explicit operator bool() const { return lineage != 0; }
};

// A process's id inside a pid namespace of its own (docs/internals/containers.md). Only with Feature::containers.
struct InnerPid {
    uint64_t pid_namespace = 0;  // Its inode at home.
    pid_t pid = 0;
    explicit operator bool() const { return pid_namespace != 0; }
    bool operator==(const InnerPid&) const = default;
};

// It is sent while the process still runs, so that what the destination prepares adds nothing to the downtime.
struct ExpectFrame {
    HomePid pid;
    std::vector<FileKey> files;
    std::vector<Room> rooms;
    DigestSeed seed{};
    SessionToken former{};  // Unused.
    Family family{};        // Only with Feature::families.
    InnerPid inner{};

    void visit_fields(auto&& visit) {
        visit(pid, files, rooms, seed, former);
        if (!visit.has_more(family || inner)) return;
        visit(family.lineage);
        if (family) visit(family.seed, family.rooms);
        if (family && !visit.has_more(static_cast<bool>(inner))) return;
        visit(inner);
        visit.require(inner && inner.pid > 0);
    }
    [[nodiscard]] bool is_sound() const;
};

struct ExpectedFrame {
    HomePid pid;
    bool has_rooms = false;      // All of them.
    bool stop_and_copy = false;  // The destination wants no pre-copy.
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

// One digest for each page from `address` on, by the seed of the ExpectFrame. None: the sender is still at work.
struct HeldFrame {
    HomePid pid;
    DigestSeed seed{};
    uint64_t address = 0;
    std::vector<PageDigest> digests{};
    [[nodiscard]] bool is_sound() const;
};

// Only release 0.4.0 sends it.
struct ToComeFrame {
    HomePid pid;
    std::vector<AddressRange> pages;
    [[nodiscard]] bool is_sound() const;
};

struct PassedFrame {
    HomePid pid;
    uint64_t bytes = 0;
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

// The process's files are those of the image, and those that it has mapped shared.
struct ArrivalFrame {
    struct Shared {
        FileKey file;
        SharedGrant grant;
    };
    HomePid pid;
    int64_t monotonic = 0;  // What its clock showed when it was frozen. It must not show less when it goes on.
    std::vector<Shared> shared;
    std::vector<AddressRange> in_place;  // What was pre-copied there is right, but for the pages that follow.
    View image;
    [[nodiscard]] bool is_sound() const;
};

// Answered by a LeaveFrame, unless the guest exits or executes a program first.
struct ComeFrame {
    HomePid pid;
    LineText reason;
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

struct LeaveFrame {
    HomePid pid;
    LineText reason;
    NameText call;              // That the guest is about to make.
    HomeTid dies;               // The thread that is to die at home, of the one signal in its image, or 0.
    uint64_t memory_bytes = 0;  // Private and anonymous.
    [[nodiscard]] bool is_sound() const { return pid.value > 0 && dies.value >= 0; }
};

// The node repeats it for as long as the guest is beyond a limit.
struct EvictFrame {
    HomePid pid;
    uint64_t memory_bytes = 0;
    LineText reason;
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

// The fields are as in ArrivalFrame.
struct HomecomingFrame {
    HomePid pid;
    int64_t monotonic = 0;
    std::vector<AddressRange> in_place;
    View image;
    [[nodiscard]] bool is_sound() const;
};

struct ReadyFrame {
    HomePid pid;
    std::vector<uint32_t> whole;  // The image's files that home cannot map, so that all their pages are sent.

    void visit_fields(auto&& visit) {
        visit(pid);
        visit.packed(whole);
    }
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

struct PagesFrame {
    HomePid pid;
    uint64_t address = 0;
    bool last = false;  // Then it may be empty.
    View data;
    static constexpr auto kTail = &PagesFrame::data;
    [[nodiscard]] bool is_sound() const { return pid.value > 0 && address <= INT64_MAX - kMaxFrameBytes; }
};

// ---- what guests see of their machine ----

// Asks for the whole text of a guest's file in /proc, or for so many bytes at an offset, or writes `data` there.
struct ProcAsk {
    HomePid pid;
    HomeTid task;            // The process, or one of its threads.
    uint8_t file = 0;        // loader/dump/proc_view.h
    bool of_thread = false;  // As in /proc/PID/task/TID.
    bool write = false;
    uint64_t offset = 0;
    uint32_t bytes = 0;
    View data;
    [[nodiscard]] bool is_sound() const { return pid.value > 0 && task.value > 0 && bytes <= kMaxFrameBytes / 2; }
};

// Answers the ProcAsk of its id. A text omits the node's own mappings, and names files by home's device and inode.
struct ProcTold {
    int32_t error = 0;     // An errno, or 0. ESRCH: the guest is not here. EOWNERDEAD: it was killed meanwhile.
    uint32_t written = 0;  // With a text, it counts the guest's calls that have reached the worker.
    View data;
    [[nodiscard]] bool is_sound() const;
};

// The frame's id is the CPU time of the worker's thread in microseconds, or 0.
struct ClockAsk {
    int64_t asked = 0;     // The node's time, which comes back with the answer.
    uint32_t at_work = 0;  // The runnable tasks on the node, of all jobs.
};

// Home's clocks at one moment, in nanoseconds.
struct ClockFrame {
    int64_t asked = 0;  // 0 if nobody has asked.
    int64_t monotonic = 0;
    int64_t realtime = 0, tai = 0, boottime = 0, raw = 0;  // How far these are ahead of `monotonic`.
    [[nodiscard]] bool is_sound() const;
};

// ---- between a supervisor and commands ----

enum class Wish : uint8_t {
    list = 1,
    home,
    detach,
    away,
    next_node,
    whose,     // Asks only whether the process is of this job.
    call_off,  // Cancels the migration that was asked for over this connection, if that is possible.
    balance,   // The balancer places the process from now on.
    steer,
};

struct AskFrame {
    uint32_t version = kProtocolVersion;
    Wish wish = Wish::list;
    HomePid pid;               // 0: all processes.
    NameText place;            // With `away`, a node's name or address. With `next_node`, its address as numbers.
    bool by_balancer = false;  // A user's request pins the process, and the balancer's does not.

    void visit_fields(auto&& visit) {
        constexpr uint8_t kByBalancer = 0x80;
        auto code = static_cast<uint8_t>(std::to_underlying(wish) | (by_balancer ? kByBalancer : 0));
        visit_versioned(visit, version, [&] { visit(code, pid, place); });
        if (!visit.kDecodes) return;
        by_balancer = (code & kByBalancer) != 0;
        wish = static_cast<Wish>(code & ~kByBalancer);
    }
    [[nodiscard]] bool is_sound() const { return wish >= Wish::list && wish <= Wish::steer && pid.value >= 0; }
};

struct PlacedFrame {
    HomePid pid;
    LineText program;
    NameText place;         // "home", or the name of a node.
    LineText why;           // The reason for that place, or what the process waits for.
    uint64_t calls = 0;     // Forwarded ones.
    uint64_t since_ms = 0;  // How long it has been there.
    uint64_t calls_s = 0;   // Since the last such question.
    uint32_t moves = 0;     // There and back are two.
    uint64_t cpu_ms = 0;    // On both sides.
    uint64_t resident_bytes = 0;
    bool locked = false;
    [[nodiscard]] bool is_sound() const { return pid.value > 0; }
};

// A thread in a sleep that its kernel continues, and whose end nobody else could find out
// (supervisor/process/blocked_calls/interrupted_calls.h).
struct LeftAsleep {
    HomeTid tid;
    uint64_t stack = 0, code = 0, nr = 0;
    uint64_t until_ns = 0;  // By CLOCK_MONOTONIC.
};
constexpr size_t kMostAsleep = 1 << 14;

struct MovedFrame {
    enum class Step : uint8_t { under_way, done, failed, other_node };
    Step step = Step::under_way;
    uint64_t bytes = 0;     // Of the process's memory, so far.
    uint64_t still_us = 0;  // The downtime.
    // What is awaited, or why it failed. With `other_node`, the address of the node that was named, or else our node.
    LineText text;
    std::vector<LeftAsleep> asleep;  // Of a detached process, for the supervisor that attaches it next.
    [[nodiscard]] bool is_sound() const { return step <= Step::other_node && asleep.size() <= kMostAsleep; }
};

// `signature` is that of `decode`, and so names the body's type.
std::unexpected<Error> malformed_body(std::string_view signature);

// A View in the result points into `bytes`.
template <class Body>
Result<Body> decode(View bytes) {
    auto body = from_bytes<Body>(bytes);
    if (!body) return malformed_body(__PRETTY_FUNCTION__);
    return std::move(*body);
}

// Appends a body. If its type names its last field as `kTail`, that field's bytes are returned instead of copied.
template <class Body>
View put_all_but_tail(Bytes& bytes, const Body& body) {
    if constexpr (requires { Body::kTail; }) {
        auto head = body;
        auto tail = std::exchange(head.*Body::kTail, {});
        codec::append(bytes, head);
        bytes.resize(bytes.size() - sizeof(uint32_t));
        codec::append(bytes, static_cast<uint32_t>(tail.size()));
        return tail;
    } else {
        codec::append(bytes, body);
        return {};
    }
}

// With its header, for a connection that is no link yet.
Bytes whole_frame(FrameType type, const auto& message) {
    auto body = to_bytes(message);
    auto frame = to_bytes(FrameHeader{static_cast<uint32_t>(body.size()), std::to_underlying(type)});
    frame.insert(frame.end(), body.begin(), body.end());
    return frame;
}

}  // namespace omx
