// hot_calls THREADS LARGE_FILE: prints as JSON the mean microseconds of calls that an island answers.
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "times.h"

static char buffer[64 << 10];
static int target;
static size_t bytes;

static int look_up(void) { return stat("/etc/passwd", &(struct stat){0}) == 0; }
static int read_some(void) { return read(target, buffer, bytes) == (ssize_t)bytes; }
static int write_some(void) { return write(target, buffer, bytes) == (ssize_t)bytes; }

static int read_small_file(void) {
    int fd = open("/etc/passwd", O_RDONLY);
    return read(fd, buffer, sizeof buffer) > 0 && close(fd) == 0;
}

static void measure(const char* name, int (*call)(void), int count) {
    int64_t start = now_ns();
    for (int i = 0; i < count; i++)
        if (!call()) _exit(2);
    dprintf(1, "%s\"%s\": %.3f", call == look_up ? "{" : ", ", name, (double)(now_ns() - start) / 1e3 / count);
}

static void measure_pipe(const char* name, size_t size, int count) {
    int ends[2];
    if (pipe(ends) < 0) _exit(2);
    if (fork() == 0) {
        close(ends[1]);
        while (read(ends[0], buffer, size) > 0) {
        }
        _exit(0);
    }
    close(ends[0]);
    target = ends[1], bytes = size;
    measure(name, write_some, count);
    close(target);
    wait(nullptr);
}

static void* rest(void* unused) {
    pause();
    return unused;
}

int main(int count, char** words) {
    pthread_t other;
    if (count != 3 || (strcmp(words[1], "1") != 0 && pthread_create(&other, nullptr, rest, nullptr) != 0)) return 2;
    measure("stat", look_up, 100000);
    measure("open, read and close", read_small_file, 50000);
    target = open(words[2], O_RDONLY), bytes = 100;
    measure("read of 100 bytes", read_some, 200000);
    target = open("written", O_WRONLY | O_CREAT | O_TRUNC, 0600), bytes = 40;
    measure("write of 40 bytes", write_some, 200000);
    measure_pipe("100 bytes through a pipe", 100, 300000);
    measure_pipe("4 KiB through a pipe", 4096, 100000);
    measure_pipe("64 KiB through a pipe", sizeof buffer, 10000);
    dprintf(1, "}\n");
    return 0;
}
