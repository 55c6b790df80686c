// Two programs share stdin, a small file that the node has cached, and each reads one record at the same moment. With
// an argument, they then wait for the file of that name.
#include "guest.h"

static int start_readers(char* program, char* awaited) {
    char text[32] = "";
    int file = open("records", O_WRONLY | O_CREAT | O_EXCL, 0644);
    if (file >= 0 && (write(file, "1234", 4) != 4 || close(file) != 0)) return 1;
    for (int opens = 0; opens < 50; opens++)
        if (close(0) != 0 || open("records", O_RDONLY) != 0 || pread(0, text, 1, 0) != 1) return 2;
    guest_offer_a_move();
    struct timespec now = {0};
    clock_gettime(CLOCK_MONOTONIC, &now);
    long ahead_ms = strcmp(awaited, ".") == 0 ? 0 : 1000;
    if (snprintf(text, sizeof text, "%ld", now.tv_sec * 1000 + now.tv_nsec / 1000000 + ahead_ms) < 0) return 3;
    execl(program, program, awaited, text, fork() ? "parent" : "child", NULL);
    return 4;
}

int main(int count, char** words) {
    if (count < 4) return start_readers(words[0], count > 1 ? words[1] : ".");
    long at_ms = strtol(words[2], nullptr, 10);
    struct timespec at = {at_ms / 1000, at_ms % 1000 * 1000000};
    char record = 0;
    if (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, nullptr) != 0 || read(0, &record, 1) != 1) return 5;
    // Only a process that computes earns a checkpoint.
    while (access(words[1], F_OK) != 0)
        for (volatile int step = 0; step < 5000000; step++) continue;
    if (strcmp(words[3], "child") == 0) return record;
    int status = 0;
    if (wait(&status) < 0) return 6;
    int other = WEXITSTATUS(status);
    printf("records %c and %c\n", record < other ? record : other, record < other ? other : record);
    return 0;
}
