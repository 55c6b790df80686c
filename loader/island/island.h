/* The island: a few pages inside every guest, in which its hot file calls are answered without leaving the process.
 * The worker rewrites a hot call site (remote/forwarding/island/call_sites.h) to jump to a stub here. See docs/internals/island.md.
 * Both ends are of one build: the layout may change freely. C, C++ and assembler.
 *
 * Addresses are fixed and below 4 GiB, so that a site of eight bytes can name them; and below where any program is
 * linked to, so that no heap grows into them. */
#ifndef OMX_ISLAND_H
#define OMX_ISLAND_H

#define OMX_ISLAND_BASE 0x200000
#define OMX_ISLAND_DATA OMX_ISLAND_BASE /* struct omx_island_data, private */
#define OMX_ISLAND_STACK_TOP (OMX_ISLAND_BASE + 0x3000)
#define OMX_ISLAND_FRAME (OMX_ISLAND_STACK_TOP - 13 * 8) /* struct omx_island_frame */
#define OMX_ISLAND_JOURNAL OMX_ISLAND_STACK_TOP /* struct omx_journal: zeroes, until the island maps one there */
#define OMX_JOURNAL_BYTES 0x24000
#define OMX_ISLAND_DATA_BYTES (OMX_ISLAND_JOURNAL + OMX_JOURNAL_BYTES - OMX_ISLAND_DATA)
#define OMX_ISLAND_CODE (OMX_ISLAND_BASE + 0x28000) /* read and execute: this code, then the stubs */
#define OMX_ISLAND_CODE_BYTES 0x3800
#define OMX_ISLAND_STUBS (OMX_ISLAND_BASE + 0x2c000)
#define OMX_ISLAND_STUBS_BYTES 0x1000
#define OMX_ISLAND_ALL_CODE_BYTES (OMX_ISLAND_STUBS + OMX_ISLAND_STUBS_BYTES - OMX_ISLAND_CODE)
#define OMX_ISLAND_NEWS (OMX_ISLAND_BASE + 0x2d000) /* struct omx_news, shared with the worker, read only */
#define OMX_ISLAND_BYTES 0x75000

/* A call site is `syscall` with the instruction before it, behind it, or both. It becomes `mov $door, %ecx; jmp *%rcx`.
 * If it begins with `syscall`, a signal handler often returns to its third byte. Each door, a jump to its stub, therefore has
 * an address that puts an int3 there, and the worker continues the thread in the stub. */
#define OMX_SITE_JUMP_BYTES 7
#define OMX_SITE_TRAP 3 /* bytes of the site behind which such an int3 reports */
#define OMX_DOORS (OMX_ISLAND_STUBS + 0xc00)
#define OMX_DOOR_BYTES 5
#define OMX_STUB_BYTES 64
#define OMX_SITES 48
#define OMX_STUB_START 5  /* the site's instruction before the call ends here */
#define OMX_STUB_TRIED 25 /* it has tried to take the lock, and the carry flag is clear if it has it */
#define OMX_STUB_CALL 40  /* the system call made after all, by notification */
#define OMX_STUB_DONE 42  /* the site's instruction behind the call */

/* Addresses in struct omx_island_data that assembler needs. */
#define OMX_ISLAND_ON (OMX_ISLAND_DATA + 0)
#define OMX_ISLAND_SITE (OMX_ISLAND_DATA + 4)
#define OMX_ISLAND_SAVED_RSP (OMX_ISLAND_DATA + 8)
#define OMX_ISLAND_LOCK (OMX_ISLAND_DATA + 16)
#define OMX_ISLAND_RESULT (OMX_ISLAND_DATA + 24)
#define OMX_ISLAND_OLD_STATE (OMX_ISLAND_DATA + 32)
#define OMX_ISLAND_NEW_STATE (OMX_ISLAND_DATA + 40)

#define OMX_NAMES 1024
#define OMX_NAME_LONGEST 112
#define OMX_ANY_READER 0
#define OMX_NO_READER (-1)

#ifndef __ASSEMBLER__
#include <stdint.h>

/* Private to the process. Only the thread that has the lock uses the island's stack and the fields from `site` to `new_state`. */
struct omx_island_data {
    uint32_t on; /* the worker's: 0 sends every call by notification */
    uint32_t site; /* index of the site the call came from */
    uint64_t saved_rsp; /* the guest's */
    uint64_t lock;
    int64_t result;
    uint64_t old_state, new_state; /* of the journal, before and after the call's commit */
    uint64_t journal_at, mapped_at; /* offsets in the worker's file: of the process's journal, and of the one that is mapped */
    int32_t sole_thread; /* the worker's: the only one that runs in this memory, or 0 */
};

/* What lies at a path of home's that leads through no link. */
struct omx_name {
    uint32_t changes; /* odd while it is written */
    uint32_t hash; /* omx_hash() of the path */
    uint16_t length; /* 0: none */
    uint16_t error; /* with which a question for it ends; 0: it is there, and no link */
    int32_t reader; /* Only this process may look it up, because home knows that it has. Any may open it. */
    char path[OMX_NAME_LONGEST];
    struct omx_facts {
        uint64_t words[18]; /* struct stat; its second is the inode, 0: they aren't known */
    } facts;
    uint64_t pin; /* 0: the island cannot open it */
    uint64_t content_at; /* in the worker's file */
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

/* At the beginning of the code: places in entry.S, in the order of their addresses. */
struct omx_island_entries {
    uint64_t common;    /* stubs jump here with the lock */
    uint64_t stacked;   /* the guest's stack pointer is in saved_rsp */
    uint64_t framed;    /* its other registers are in the frame */
    uint64_t tried;     /* the zero flag says whether the call is committed */
    uint64_t committed; /* it is */
    uint64_t answered;  /* it has its result and its registers, and the lock is free */
    uint64_t missed;    /* the call is not made; the frame is valid */
    uint64_t released;  /* it has its registers, and the lock is free */
};
#endif
#endif
