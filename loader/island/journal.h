/* A guest's journal: the memory through which the worker lends it files, and in which its island records what it has
 * done with them (docs/internals/island.md#the-journal). Both ends are of one build. C and C++. */
#ifndef OMX_JOURNAL_H
#define OMX_JOURNAL_H
#include "loader/island/island.h"

/* The worker's file in the guest's own descriptor table. A higher number would make the kernel enlarge that table. */
#define OMX_JOURNAL_FD 63

#define OMX_LOANS 8
#define OMX_TERMINAL_QUERIES 8
#define OMX_RECORDS 512
#define OMX_WRITTEN_BYTES 0x20000
#define OMX_SCATTER_COST 8192 /* What a write takes of the credit if it does not continue the previous one. */

/* The state word. The island commits a call by compare-and-swap, and the worker ends a loan by clearing a flag. */
#define OMX_STATE_BYTES_MASK 0x3ffffU
#define OMX_STATE_RECORDS_SHIFT 18
#define OMX_STATE_RECORDS_MASK 0x3ffU
#define OMX_STATE_RECORDS 0x40000000U /* It may use descriptors and open files. */
#define OMX_STATE_LOOKS_UP 0x80000000U
#define OMX_STATE_GENERATION_SHIFT 32

#define OMX_MAY_READ 1U
#define OMX_MAY_WRITE 2U
#define OMX_MAY_SEEK 4U
#define OMX_MAY_STAT 8U
#define OMX_MAY_CLOSE 16U
#define OMX_IS_STREAM 32U    /* It has no positions, and `size` is the end of what has arrived. */
#define OMX_IS_CONTINUED 64U /* The island's last write to it was at its offset. */

/* Calls without an effect are only counted. */
enum omx_query { OMX_QUERY_READLINK, OMX_QUERY_ACCESS, OMX_QUERY_STAT, OMX_QUERY_OPEN, OMX_QUERY_IOCTL, OMX_QUERIES };

struct omx_loan {
    int32_t fd;
    uint32_t may;
    int64_t offset, size;
    int64_t from, to; /* These bytes of the file lie at `content_at` in the worker's file. */
    uint64_t content_at;
    uint64_t credit; /* For writes. */
    uint64_t facts[18];
};

/* The island works on a private copy, which it takes again in each generation. */
struct omx_loans {
    uint64_t free_fds;       /* A bit for each descriptor that is known to be free. */
    int32_t known_below;     /* A lower descriptor is known to be free once it is closed. */
    int32_t directory_bytes; /* Negative if the working directory is not known. The root has none. */
    char directory[OMX_NAME_LONGEST];
    uint32_t count;
    struct omx_loan files[OMX_LOANS];
};

struct omx_record {
    int32_t tid;
    int32_t fd;
    uint32_t nr;     /* openat, close, lseek, read, pread64, write or pwrite64 */
    uint32_t amount; /* The bytes read or written, or the flags of an open. */
    int64_t place;   /* The new offset, the position of a pwrite64, or the pin of an open. */
};

struct omx_journal {
    uint64_t state;
    int32_t pid; /* A child has its parent's journal mapped, and must not use it. */
    uint32_t queries[OMX_QUERIES];
    uint32_t terminal_queries[OMX_TERMINAL_QUERIES]; /* Those ioctl requests of the system call table, or 0. */
    struct omx_loans loans;
    struct omx_record records[OMX_RECORDS];
    unsigned char written[OMX_WRITTEN_BYTES]; /* The data of all writes, one after another. */
};
#endif
