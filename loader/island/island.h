/* The island: a few pages inside every guest, in which its hot path lookups are answered without leaving the process.
 * The worker rewrites a hot call site (remote/fastpath/call_sites.h) to jump to a stub here. See docs/island.md.
 * Both ends are of one build: the layout may change freely. C11, C++ and assembler.
 *
 * Addresses are fixed and below 4 GiB, so that a site of eight bytes can name them; and below where any program is
 * linked to, so that no heap grows into them. */
#ifndef OMX_ISLAND_H
#define OMX_ISLAND_H

#define OMX_ISLAND_BASE 0x200000
#define OMX_ISLAND_DATA OMX_ISLAND_BASE /* struct omx_island_data, private */
#define OMX_ISLAND_STACK_TOP (OMX_ISLAND_BASE + 0x9000)
#define OMX_ISLAND_DATA_BYTES (OMX_ISLAND_STACK_TOP - OMX_ISLAND_DATA)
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
#define OMX_ISLAND_BYTES 0x51000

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

/* Offsets in struct omx_island_data that assembler needs. */
#define OMX_ISLAND_ON (OMX_ISLAND_DATA + 0)
#define OMX_ISLAND_SITE (OMX_ISLAND_DATA + 4)
#define OMX_ISLAND_SAVED_RSP (OMX_ISLAND_DATA + 8)
#define OMX_ISLAND_FRAME (OMX_ISLAND_DATA + 16)
#define OMX_ISLAND_RESULT (OMX_ISLAND_DATA + 24)

#define OMX_NAMES 1024
#define OMX_NAME_LONGEST 116

#ifndef __ASSEMBLER__
#include <stdint.h>

/* What is asked about a name. */
enum omx_look { OMX_LOOK_READLINK, OMX_LOOK_ACCESS, OMX_LOOK_STAT, OMX_LOOK_OPEN, OMX_LOOKS };

/* Written by the worker while the guest is held, and by the island. */
struct omx_island_data {
    uint32_t on; /* the worker's: 0 sends every call by notification */
    uint32_t site; /* index of the site the call came from */
    uint64_t saved_rsp; /* the guest's */
    uint64_t frame; /* address of its struct omx_island_frame */
    int64_t result;
    uint64_t gate_mask; /* the signals that every thread blocks, as home knows … */
    uint64_t gates_open; /* … or 0: that isn't so */
    uint32_t looked_up[OMX_LOOKS]; /* how many questions the names below have answered */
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
    struct omx_name names[OMX_NAMES]; /* each at one of two places: its hash's, and the one beside it */
};

/* FNV-1a, a byte at a time. */
#define OMX_HASH_BEGIN 2166136261u
static inline uint32_t omx_hash(uint32_t hash, char c) { return (hash ^ (unsigned char)c) * 16777619u; }

/* The guest's registers as the assembler part pushes them. */
struct omx_island_frame {
    uint64_t rax, r9, r8, r10, rdx, rsi, rdi, r15, r14, r13, r12, rbp, rbx;
};

/* At the beginning of the code. */
struct omx_island_entries {
    uint64_t common; /* called by the stubs */
    uint64_t framed; /* from here on `frame` is valid */
};
#endif
#endif
