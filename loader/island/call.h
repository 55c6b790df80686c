/* What the island's two C files share. A function that serves a call returns 0 if the call needs a notification. It
 * must not have changed the private loans then. */
#ifndef OMX_ISLAND_CALL_H
#define OMX_ISLAND_CALL_H
#include <asm/unistd.h>
#include <stddef.h>

#include "loader/island/journal.h"

struct omx_private {
    struct omx_island_data data;
    uint64_t generation; /* Of the loans. */
    struct omx_loans loans;
};

#define omx_own ((struct omx_private*)OMX_ISLAND_DATA)
#define omx_shared ((volatile struct omx_journal*)OMX_ISLAND_JOURNAL)

struct omx_call {
    const struct omx_island_frame* frame;
    uint64_t state; /* The journal's, as it is to be after this call. */
    int32_t tid;
    int64_t result;
};

static inline void omx_copy(volatile void* to, const volatile void* from, size_t bytes) {
    __asm__ volatile("rep movsb" : "+D"(to), "+S"(from), "+c"(bytes) : : "memory");
}

int omx_give_facts(struct omx_call*, uint64_t to, const void* facts);
int omx_open(struct omx_call*, const struct omx_name*, uint64_t flags);
int omx_use_descriptor(struct omx_call*);
#endif
