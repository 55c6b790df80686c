// Enough memory that a move takes a while. Some of it can be compressed, and some cannot.
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#include "actor.h"

static uint64_t* ballast;
static size_t ballast_words;

// MEBIBYTES SEED
static long do_ballast(char** w) {
    free(ballast);
    ballast_words = (size_t)number(w[0]) << 17;
    ballast = malloc(ballast_words * sizeof *ballast);
    if (!ballast) return -1;
    uint64_t value = (uint64_t)number(w[1]);
    for (size_t i = 0; i < ballast_words; i++) {
        if (i % 16 == 0 || i / 40000 % 4 == 0) value = value * 6364136223846793005U + 1;
        ballast[i] = value;
    }
    return 0;
}

static long do_sum_ballast(char** w) {
    (void)w;
    uint64_t sum = 0;
    for (size_t i = 0; i < ballast_words; i++) sum = sum * 31 + ballast[i];
    return (long)(sum >> 1);
}

// SLOT INDEX: counts a word up through /proc/self/mem, which the slot has open.
static long do_patch_ballast(char** w) {
    if (!ballast_words) return 0;
    const uint64_t* word = &ballast[(size_t)number(w[1]) % ballast_words];
    const uint64_t next = *word + 1;
    return pwrite(descriptor(w[0]), &next, sizeof next, (off_t)(uintptr_t)word);
}

const Operation ballast_operations[] = {
    {"patch-ballast", do_patch_ballast}, {"ballast", do_ballast}, {"sum-ballast", do_sum_ballast}, {nullptr, nullptr}};
