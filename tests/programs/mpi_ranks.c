// Each rank prints its pid and whether it shares memory. They then meet until there is a file "stop", and check each
// result. With an argument, they compute for so many milliseconds between their meetings.
#if __has_include(<mpi.h>)  // Lint runs without MPI.
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static int shares_memory(void) {
    char line[512];
    int found = 0;
    FILE* maps = fopen("/proc/self/maps", "r");
    if (!maps) abort();
    while (fgets(line, sizeof line, maps)) found |= strstr(line, " rw-s ") != NULL;
    fclose(maps);
    return found;
}

static void compute(long ms) {
    for (clock_t end = clock() + ms * (CLOCKS_PER_SEC / 1000); clock() < end;)
        for (volatile int i = 0; i < 5000000; i++) continue;
}

int main(int count, char** words) {
    int rank = 0, size = 0;
    MPI_Init(&count, &words);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &size);
    int neighbours = 0;
    MPI_Comm machine;
    MPI_Comm_split_type(MPI_COMM_WORLD, MPI_COMM_TYPE_SHARED, 0, MPI_INFO_NULL, &machine);
    MPI_Comm_size(machine, &neighbours);
    MPI_Comm_free(&machine);
    if (neighbours != size) abort();
#ifdef WITH_WINDOW
    void* base = NULL;
    MPI_Win window;
    MPI_Win_allocate_shared(8, 1, MPI_INFO_NULL, MPI_COMM_WORLD, &base, &window);
    MPI_Win_free(&window);
#endif
    dprintf(1, "%d %s\n", getpid(), shares_memory() ? "shares" : "apart");
    for (int round = 0, sums[2] = {0, 0}; !sums[0]; round++) {
        if (count > 1) compute(strtol(words[1], NULL, 10));
        int own[2] = {access("stop", F_OK) == 0, round + rank};
        MPI_Allreduce(own, sums, 2, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
        if (sums[1] != size * round + size * (size - 1) / 2) abort();
    }
    MPI_Finalize();
    if (rank == 0) printf("%d ranks, preloaded: %s\n", size, getenv("LD_PRELOAD") ? getenv("LD_PRELOAD") : "nothing");
    return 0;
}
#endif
