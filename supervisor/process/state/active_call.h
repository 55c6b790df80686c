// What home knows of a forwarded call. A DeputyCall owns these records, and gives others read access only.
#pragma once
#include <chrono>
#include <memory>
#include <optional>
#include <string>

#include "loader/dump/proc_view.h"
#include "protocol/syscalls/marshal.h"
#include "protocol/wire/codec.h"
#include "supervisor/process/parasite/slots.h"

namespace omx {

// Where a call came from.
struct CallOrigin {
    uint64_t id = 0;  // The frame's id.
    // True if no guest waits for a reply.
    [[nodiscard]] bool ours() const { return id == 0; }
};

// A read or write of a /proc file about a remote process, for which the node has been asked (home_procfs.cc).
struct ProcCall {
    uint64_t id = 0;  // The query's id.
    ProcPath path;
    std::optional<uint64_t> offset;  // Without one, the file's own offset is used and advanced.
    bool write = false;
    UniqueFd file;                 // A copy of the deputy's descriptor.
    std::unique_ptr<Arena> arena;  // Holds the call's buffers.
};

// A call in progress. An errand has one too, with an empty origin.
struct ActiveCall {
    CallOrigin from;
    HomeCall call;
    std::unique_ptr<SlotArena> arena;
    std::optional<ProcCall> proc;  // The node works on the call instead of the deputy.
    unsigned guest_op = 0;         // The index of the guest's call among the mailbox's operations.
    uint16_t restart = 0;          // As in ReplyHead.
    uint16_t woken = 0;            // The kernel's restart code after a spurious wake-up.
    bool opened = false;           // For mmap: the process was made dumpable for this call.
    bool reads_file = false;       // Its reply may be compressed.
    // For the clone of a thread: the new thread's mailbox.
    std::optional<unsigned> child_slot;
    uint64_t written = 0;     // The part of a write that was done before a wake-up (long_writes.h).
    bool made_again = false;  // The guest has left the call in a migration, and will repeat it to get this reply.
    bool in_vain = false;     // The node has given back the thread that this clone creates.
    HomeTid made;             // For a traced clone: the child, once it exists.
    std::chrono::steady_clock::time_point since;
    std::optional<std::chrono::nanoseconds> given;                 // The original time-out, once it has been shortened.
    std::optional<std::chrono::steady_clock::time_point> over_at;  // The end of a socket's time-out.
    std::string text;                                              // For --trace.
};

// For a call whose arguments home does not lay out in a mailbox.
inline ActiveCall call_without_buffers(const CallHead& head, const CallOrigin& from) {
    return {.from = from,
            .call = {.tid = head.tid, .nr = head.nr, .guest = head.args},
            .since = std::chrono::steady_clock::now()};
}

// A call that has arrived before its deputy is free.
struct QueuedCall {
    CallOrigin from;
    Bytes body;
};

// A blocked call that the deputy has left for other work, and will restart.
struct AsideCall {
    ActiveCall call;
    SlotOp op;
};

// The remaining time-out with which a call restarts, and the argument that holds it.
struct TimeLeft {
    unsigned argument;
    uint64_t value;
};

// The reply to a call that has ended during a migration.
struct KeptReply {
    uint64_t id = 0;
    uint32_t nr = 0;
    CallArgs args{};
    uint16_t restart = 0;     // If not 0, the call has had no effect and restarts.
    bool made_again = false;  // As in ActiveCall.
    Bytes body;
    std::optional<TimeLeft> time_left;
};

}  // namespace omx
