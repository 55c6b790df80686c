// For guests that do whatever a die says, and so find orders of calls that nobody has thought of. Each has its own step().
#pragma once
#include "guest.h"

static unsigned die;
static uint64_t sum;                                 // of all that it has heard
static char notes[1 << 20], *notes_end = notes;

static inline int roll(int sides) { return rand_r(&die) % sides; }
static inline long hear(long result) { return sum = sum * 1000003 + (result < 0 ? -errno : result), result; }

// In memory: a call would be a part of what is tried.
static inline void note(int what) {
    if (notes_end < notes + sizeof notes - 64) notes_end += sprintf(notes_end, "%d %lx\n", what, sum);
}

static int step(void);                               // does one thing, and says which
static inline void walk(int steps) {
    while (steps-- > 0) note(step());
}

// With $EACH the sum behind each step, too: the first line that differs names it.
static inline int tell_sum(int seed) { return SAY("%s%d: %lx\n", getenv("EACH") ? notes : "", seed, sum) < 0; }
