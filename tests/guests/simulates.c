// A simulation with OpenMP: simulates LOG KIB PAUSE_MS [STEPS]
// LOG is a file, "-" for stdout or "none". Without STEPS it runs until the file "stop" exists.
#include "guest.h"

static uint64_t step(uint64_t* cells, long count, uint64_t sum) {
    uint64_t next = 0;
#pragma omp parallel for reduction(+ : next)
    for (long i = 0; i < count; i++) {
        cells[i] = cells[i] * 6364136223846793005U + (uint64_t)i + sum;
        next += cells[i] >> 11;
    }
    return next;
}

int main(int count, char** words) {
    FILE* log = strcmp(words[1], "-") == 0 ? stdout : strcmp(words[1], "none") == 0 ? nullptr : fopen(words[1], "w");
    long cell_count = strtol(words[2], nullptr, 10) * 128, pause_ms = strtol(words[3], nullptr, 10), done = 0;
    long steps = count > 4 ? strtol(words[4], nullptr, 10) : -1;
    uint64_t *cells = calloc((size_t)cell_count, sizeof *cells), sum = 0;
    while (steps < 0 ? access("stop", F_OK) != 0 : done < steps) {
        sum = step(cells, cell_count, sum);
        done++;
        if (log && (fprintf(log, "step %ld: %lx\n", done, sum) < 0 || fflush(log) != 0)) break;
        guest_sleep_ms(pause_ms);
    }
    free(cells);
    return printf("%ld steps: %lx\n", done, sum) < 0;
}
