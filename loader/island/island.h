/* The island: a few pages inside every guest where its hot system calls are forwarded without leaving the process.
 * A call site that has proved hot is rewritten by the worker (remote/fastpath/call_sites.h) to jump to a stub here; the code
 * (entry.S, island.c) writes the call's frame to a socket of the guest's own, its lane, and waits there for the answer.
 * See docs/lanes.md. Both ends are of one build: the layout may change freely. C11, C++ and assembler.
 *
 * Addresses are fixed and below 4 GiB, so that a site of eight bytes can name them; and below where any program is
 * linked to, so that no heap grows into them. */
#ifndef OMX_ISLAND_H
#define OMX_ISLAND_H

#define OMX_ISLAND_BASE 0x200000
#define OMX_ISLAND_DATA OMX_ISLAND_BASE /* struct omx_lane, private */
#define OMX_ISLAND_BUFFER (OMX_ISLAND_BASE + 0x2000)
#define OMX_ISLAND_BUFFER_BYTES 0x5000
#define OMX_ISLAND_STACK_TOP (OMX_ISLAND_BASE + 0x9000)
/* Written by home's answers: struct omx_file, and struct omx_entries behind it. */
#define OMX_ISLAND_FILE OMX_ISLAND_STACK_TOP
#define OMX_ISLAND_FILE_BYTES 0x100
#define OMX_ISLAND_ENTRIES (OMX_ISLAND_FILE + OMX_ISLAND_FILE_BYTES)
#define OMX_ISLAND_ENTRIES_BYTES 0xf00
#define OMX_ISLAND_DATA_BYTES (OMX_ISLAND_ENTRIES + OMX_ISLAND_ENTRIES_BYTES - OMX_ISLAND_DATA)
#define OMX_ISLAND_CODE (OMX_ISLAND_BASE + 0xa000) /* read and execute: this code, then the stubs */
#define OMX_ISLAND_CODE_BYTES 0x1800
#define OMX_GATES (OMX_ISLAND_CODE + OMX_ISLAND_CODE_BYTES) /* ways of rt_sigprocmask: remote/process/mask_gates.h */
#define OMX_GATE_BYTES 80
#define OMX_GATES_MOST 16
#define OMX_GATE_FALLS (OMX_GATES + OMX_GATES_MOST * OMX_GATE_BYTES) /* the same by notification, each */
#define OMX_GATE_FALL_BYTES 24
#define OMX_ISLAND_STUBS (OMX_ISLAND_BASE + 0xc000)
#define OMX_ISLAND_STUBS_BYTES 0x1000
#define OMX_ISLAND_ALL_CODE_BYTES (OMX_ISLAND_STUBS + OMX_ISLAND_STUBS_BYTES - OMX_ISLAND_CODE)
#define OMX_ISLAND_NEWS (OMX_ISLAND_BASE + 0xd000) /* struct omx_news, shared with the worker, read only */
#define OMX_ISLAND_CONTENT (OMX_ISLAND_BASE + 0x52000) /* of that file, private */
#define OMX_ISLAND_CONTENT_BYTES 0x8000
#define OMX_ISLAND_BYTES 0x5a000

/* A call site is `syscall` (2 bytes) and a comparison of rax (6 bytes) or eax (5); it becomes `mov $door, %ecx; jmp *%rcx`,
 * and a nop if there is room.
 * A signal handler may return to the comparison that was there, into the middle of the address: its second byte is
 * an int3, so that the worker sees that and puts the guest to where the comparison is now. Therefore the doors, each a
 * jump to its stub, lie at addresses whose second byte is that one. */
#define OMX_SITE_BYTES 8 /* at most */
#define OMX_SITE_TRAP 3 /* bytes of the site behind which such an int3 reports */
#define OMX_DOORS (OMX_ISLAND_STUBS + 0xc00)
#define OMX_DOOR_BYTES 5
#define OMX_STUB_BYTES 72
#define OMX_SITES 42
#define OMX_STUB_SAVED 29  /* from here on the guest's stack pointer is in saved_rsp … */
#define OMX_STUB_CALLED 39 /* … the call into the code is over … */
#define OMX_STUB_CALL 49   /* … the system call made after all, by notification … */
#define OMX_STUB_DONE 51   /* … and from here on the island plays no part any more */

/* The system call that means the worker: something has to be seen to before the guest goes on. */
#define OMX_LANE_LEAVE 0x2f6d7803

/* Offsets in struct omx_lane that assembler needs. */
#define OMX_LANE_ON (OMX_ISLAND_DATA + 0)
#define OMX_LANE_DEFER (OMX_ISLAND_DATA + 4)
#define OMX_LANE_PHASE (OMX_ISLAND_DATA + 8)
#define OMX_LANE_SITE (OMX_ISLAND_DATA + 12)
#define OMX_LANE_SAVED_RSP (OMX_ISLAND_DATA + 16)
#define OMX_LANE_FRAME (OMX_ISLAND_DATA + 24)
#define OMX_LANE_RESULT (OMX_ISLAND_DATA + 32)

/* What the island may do, in `on`. */
#define OMX_ON_LANE 1
#define OMX_ON_NAMES 2

/* How far the call is. */
#define OMX_PHASE_BEFORE 1 /* nothing has left yet: it can be begun anew */
#define OMX_PHASE_SENT 2
#define OMX_PHASE_ANSWERED 3

/* What the C part says to the assembler part. */
#define OMX_LANE_FALL_BACK 0 /* nothing was done: make the call by notification */
#define OMX_LANE_DONE 1
#define OMX_LANE_SEE_WORKER 2

#define OMX_LANE_SMALL 16384 /* bytes that go through the island's buffer */
#define OMX_LANE_PAYLOAD (4 << 20) /* bytes a call may carry each way; a last piece that is not small is sent from where
                                      it is, and what comes back is received where it belongs */
#define OMX_LANE_PATIENCE (512 << 10) /* bytes that make it worth spinning as long again: home's kernel has to copy them */
#define OMX_AHEAD_HOLDS 6000 /* times somebody_ran_cycles: 18 ms */

#define OMX_NAMES 1024
#define OMX_NAMES_AT 4096 /* in the news */
#define OMX_NAME_LONGEST 116

#define OMX_LANE_ROWS 40
#define OMX_LANE_CALLS 512

#ifndef __ASSEMBLER__
#include <stdint.h>

enum omx_lane_kind {
    OMX_ARG_PLAIN = 0,
    OMX_ARG_IN = 1,   /* so many bytes travel to home */
    OMX_ARG_OUT = 2,  /* so many come back at most */
    OMX_ARG_TEXT = 3, /* a string, in */
    OMX_ARG_BITS = 4, /* with any bit but these (`bytes`) the call isn't for the lane */
};

/* What is asked about a name. */
enum omx_look { OMX_LOOK_READLINK, OMX_LOOK_ACCESS, OMX_LOOK_STAT, OMX_LOOK_OPEN, OMX_LOOKS };

/* What the island must know of a call: a row of the table, boiled down (remote/fastpath/lane_rows.h). */
struct omx_lane_row {
    uint8_t kind[6];
    uint8_t length_of[6]; /* which argument says how many bytes; 6: `bytes` does */
    uint8_t width[6]; /* of that argument: 4 signed, 5 unsigned 32 bits, 8 */
    uint16_t bytes[6];
    uint32_t cap[6]; /* never more */
};

/* Written by the worker while the guest is held, and by the island. */
struct omx_lane {
    uint32_t on; /* the worker's: OMX_ON_…; 0 sends every call by notification */
    uint32_t defer; /* the worker's: see it before the guest goes on */
    uint32_t phase;
    uint32_t site; /* index of the site the call came from */
    uint64_t saved_rsp; /* the guest's */
    uint64_t frame; /* address of its struct omx_lane_frame */
    int64_t result;
    uint32_t restart; /* the class that home's reply had */
    uint32_t broken; /* the lane's bytes made no sense */
    uint64_t link_frames; /* so many frames of the link come before the reply */
    int32_t tid;
    int32_t fd; /* the lane's, in the node's table, where the program has no descriptors */
    uint32_t budget; /* counts calls down to 1, from which on they go by notification; 0: no limit */
    uint32_t failures; /* waits that spun in vain in a row */
    uint64_t calls; /* made so far: ids of frames */
    uint64_t spin_cycles, hold_off_cycles, hold_off, not_before; /* of the time stamp counter */
    uint64_t somebody_ran_cycles;
    int64_t told_position; /* which the call that is under way has taken along … */
    int32_t told_fd; /* … of this descriptor; -1: none */
    uint32_t zero_too;
    uint64_t gate_mask; /* the signals that every thread blocks, as home knows … */
    uint64_t gates_open; /* … or 0: that isn't so */
    uint32_t looked_up[OMX_LOOKS]; /* how many questions the names below have answered */
    uint8_t row_of[OMX_LANE_CALLS]; /* index into rows + 1; 0: by notification */
    struct omx_lane_row rows[OMX_LANE_ROWS];
};

/* What lies at a path of home's that leads through no link. */
struct omx_name {
    uint32_t changes; /* odd while it is written */
    uint32_t hash; /* omx_hash() of the path */
    uint16_t length; /* 0: none */
    uint16_t error; /* with which a question for it ends; 0: it is there, and no link */
    char path[OMX_NAME_LONGEST];
    struct omx_facts {
        uint64_t words[18]; /* struct stat; its second is the inode, 0: they aren't known */
    } facts;
};

/* Shared with all guests of a worker. */
struct omx_news {
    uint64_t link_frames; /* frames of the link that the worker has seen to */
    uint8_t unused[OMX_NAMES_AT - 8];
    struct omx_name names[OMX_NAMES]; /* each at one of two places: its hash's, and the one beside it */
};

/* FNV-1a, a byte at a time. */
#define OMX_HASH_BEGIN 2166136261u
static inline uint32_t omx_hash(uint32_t hash, char c) { return (hash ^ (unsigned char)c) * 16777619u; }

/* The file that was opened last, to be read only (supervisor/fs/file_server.cc): true until anything else comes to the guest. */
struct omx_file {
    uint32_t holds; /* 0: nothing does */
    int32_t fd;
    uint64_t since; /* cycles; 0: it has just come */
    int64_t position;
    uint32_t moved; /* home's must follow to there before it hears anything else of the guest, even if nothing holds any more */
    uint32_t whole; /* all of it is in OMX_ISLAND_CONTENT */
    int64_t size; /* of a file; 0: a directory */
    unsigned char facts[144]; /* struct stat */
};

/* Facts of the files that come next in a directory which the guest walks through (supervisor/fs/entries.cc): true until anything
 * else comes to it. */
struct omx_entries {
    uint32_t bytes; /* of the list of struct omx_entry behind this; 0: none */
    int32_t directory; /* the guest's descriptor */
    uint64_t since; /* cycles; 0: it has just come */
};
struct omx_entry {
    uint16_t bytes, name_bytes; /* of all of it, and of the name, which is behind this, without a NUL */
    uint32_t zero;
    unsigned char facts[144]; /* struct stat, as with AT_SYMLINK_NOFOLLOW */
};

/* The guest's registers as the assembler part pushes them. */
struct omx_lane_frame {
    uint64_t rax, r9, r8, r10, rdx, rsi, rdi, r15, r14, r13, r12, rbp, rbx;
};

/* At the beginning of the code. */
struct omx_island_entries {
    uint64_t common; /* called by the stubs */
    uint64_t framed; /* from here on `frame` is valid and `phase` is this call's */
    uint64_t sent, unsent; /* from the system call that sends to where `phase` says whether it did */
    uint64_t tail, tail_end; /* here the answer is in the registers, and `defer` has been looked at */
    uint64_t end;
};
#endif
#endif
