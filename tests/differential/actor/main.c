// actor CONTROL_DIRECTORY NAME answers lines of the form "FLAGS ROUNDS|OPERATIONS|OPERATIONS|OPERATIONS", with one part
// for each thread. With the flag e it first executes itself, and with g it waits at a gate before and after the line.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "actor.h"

enum { kCommands = 100, kReplies, kFirstGate, kSecondGate };
enum { kLineBytes = 4096, kMostOperations = 40, kStackBytes = 256 << 10 };
// The test sees where a process waits by the number of entries in its poll call.
enum { kAtFirstGate = 11, kAtSecondGate = 12 };

typedef struct {
    char* words[kMostWords + 1];
    long times, made;
    uint32_t sum;
    char text[kTextBytes];
} Entry;

typedef struct {
    Entry entries[kMostOperations];
    int count;
    bool is_started;
    sem_t turn, done;
} Thread;

int slots[kSlots];
const char* own_program;
bool is_alone;
_Thread_local unsigned repetition;
static _Thread_local char said[kTextBytes];
static const char* control_directory;
static Thread threads[kThreads];
static pthread_barrier_t meeting;
static long rounds;

static _Noreturn void give_up(const char* what) {
    fprintf(stderr, "actor: %s: %s\n", what, strerror(errno));
    _exit(99);
}

long say(const char* format, ...) {
    va_list arguments;
    va_start(arguments, format);
    // NOLINTNEXTLINE(clang-analyzer-security.VAList): it does not know the va_start of C23.
    vsnprintf(said, sizeof said, format, arguments);
    va_end(arguments);
    return 0;
}

uint32_t checksum(uint32_t sum, const void* data, size_t bytes) {
    for (const unsigned char* at = data; bytes--; at++) sum = (sum ^ *at) * 16777619U + 1;
    return sum;
}

long number(const char* word) { return strtol(word, nullptr, 0); }
int descriptor(const char* slot) { return slots[number(slot) % kSlots]; }
void meet_other_thread(void) { pthread_barrier_wait(&meeting); }

long close_after(int fd, long result) {
    int error = errno;
    if (fd >= 0 && close(fd) < 0) return -1;
    errno = error;
    return result;
}

static const Operation* find_operation(const char* name) {
    const Operation* tables[] = {file_operations,      directory_operations,   process_operations, semaphore_operations,
                                 usage_operations,     ballast_operations,     table_operations,   poll_operations,
                                 view_operations,      library_operations,     stream_operations,  own_table_operations,
                                 own_state_operations, kernel_state_operations};
    for (size_t i = 0; i < sizeof tables / sizeof *tables; i++)
        for (const Operation* each = tables[i]; each->name; each++)
            if (!strcmp(each->name, name)) return each;
    errno = EINVAL;
    give_up(name);
}

void perform(char** words, char text[kTextBytes]) {
    said[0] = 0;
    long result = find_operation(words[0])->make(words + 1);
    if (result < 0)
        say("%s", strerrorname_np(errno));
    else if (!said[0])
        say("%ld", result);
    memcpy(text, said, kTextBytes);
}

// Operations are separated by semicolons, and "30*stat a" repeats one.
static void parse(Thread* thread, char* text) {
    thread->count = 0;
    for (char* operation; (operation = strsep(&text, ";")) && *operation;) {
        if (thread->count == kMostOperations) give_up("too many operations");
        Entry* entry = &thread->entries[thread->count++];
        *entry = (Entry){.times = strchr(operation, '*') ? number(strsep(&operation, "*")) : 1};
        for (int i = 0; i <= kMostWords; i++) entry->words[i] = operation ? strsep(&operation, " ") : "";
    }
}

static void work(Thread* thread) {
    repetition = 0;
    for (long round = 0; round < rounds; round++)
        for (Entry* entry = thread->entries; entry < thread->entries + thread->count; entry++)
            for (long i = 0; i < entry->times; i++) {
                repetition += entry->made++ > 0;
                perform(entry->words, entry->text);
                entry->sum = checksum(entry->sum, entry->text, strlen(entry->text));
            }
}

static void* work_on_request(void* argument) {
    for (Thread* thread = argument;; sem_post(&thread->done)) {
        while (sem_wait(&thread->turn) < 0) {
        }
        work(thread);
    }
    return NULL;
}

static void start(Thread* thread) {
    pthread_t id;
    pthread_attr_t attributes;
    sem_init(&thread->turn, 0, 0);
    sem_init(&thread->done, 0, 0);
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, kStackBytes);
    errno = pthread_create(&id, &attributes, work_on_request, thread);
    if (errno) give_up("pthread_create");
    thread->is_started = true;
}

// A poll has no effect, so a guest that waits here keeps its checkpoint and its undo log.
static void await_input(int fd, nfds_t entries) {
    struct pollfd wanted[kAtSecondGate];
    for (nfds_t i = 0; i < entries; i++) wanted[i] = (struct pollfd){.fd = i ? -1 : fd, .events = POLLIN};
    while (poll(wanted, entries, -1) < 0)
        if (errno != EINTR) give_up("poll");
}

// The answer begins with the time at which the operations began, which shows whether they have been made again.
static void answer(const struct timespec* begun) {
    static char text[kThreads * kMostOperations * (kTextBytes + 16)];
    char* end = text + sprintf(text, "%ld.%09ld", begun->tv_sec, begun->tv_nsec);
    for (const Thread* thread = threads; thread < threads + kThreads; thread++) {
        *end++ = '|';
        for (const Entry* entry = thread->entries; entry < thread->entries + thread->count; entry++)
            end += entry->made > 1 ? sprintf(end, "%s, all %08x;", entry->text, entry->sum)
                                   : sprintf(end, "%s;", entry->text);
    }
    *end++ = '\n';
    if (write(kReplies, text, end - text) != end - text) give_up("write");
}

static void follow(char* line) {
    const char* head = strsep(&line, "|");
    bool is_gated = strchr(head, 'g');
    int busy = 0;
    rounds = number(strchr(head, ' '));
    for (Thread* thread = threads; thread < threads + kThreads; thread++) {
        parse(thread, strsep(&line, "|"));
        busy += thread->count > 0;
        if (thread->count && thread != threads && !thread->is_started) start(thread);
    }
    is_alone = busy == 1;
    if (is_gated) await_input(kFirstGate, kAtFirstGate);
    struct timespec begun;
    clock_gettime(CLOCK_MONOTONIC, &begun);
    for (int i = 1; i < kThreads; i++)
        if (threads[i].count) sem_post(&threads[i].turn);
    work(threads);
    for (int i = 1; i < kThreads; i++)
        while (threads[i].count && sem_wait(&threads[i].done) < 0) {
        }
    if (is_gated) await_input(kSecondGate, kAtSecondGate);
    answer(&begun);
}

static _Noreturn void execute_again(const char* line) {
    char numbers[kSlots * 12], *end = numbers;
    for (int i = 0; i < kSlots; i++) end += sprintf(end, "%d ", slots[i]);
    execl(own_program, own_program, "--again", control_directory, numbers, line, NULL);
    give_up("exec");
}

static _Noreturn void serve(void) {
    for (;;) {
        char line[kLineBytes];
        await_input(kCommands, 1);
        ssize_t bytes = read(kCommands, line, sizeof line);
        if (bytes <= 0) _exit(bytes ? 98 : 0);
        line[bytes - 1] = 0;
        if (line[0] == 'e') execute_again(line);
        follow(line);
    }
}

void serve_as(const char* name) {
    const char* channels[] = {"commands", "replies", "first", "second"};
    for (int i = 0; i < 4; i++) {
        char path[kLineBytes];
        snprintf(path, sizeof path, "%s/%s.%s", control_directory, name, channels[i]);
        // The test closes its ends for a save, and the actor must not notice that.
        int fd = open(path, O_RDWR);
        if (fd < 0 || close_after(fd, dup2(fd, kCommands + i)) < 0) give_up(path);
    }
    for (int i = 0; i < kThreads; i++) threads[i].is_started = false;
    dprintf(kReplies, "%d\n", getpid());
    serve();
}

static void take_slots(char* numbers) {
    for (int i = 0; i < kSlots; i++) slots[i] = numbers ? (int)strtol(numbers, &numbers, 10) : -1;
}

int main(int count, char** words) {
    if (count < 3) return 2;
    own_program = words[0];
    pthread_barrier_init(&meeting, nullptr, 2);
    if (!strcmp(words[1], "--once")) {
        char text[kTextBytes];
        take_slots(words[2]);
        perform(words + 3, text);
        return (int)(checksum(0, text, strlen(text)) % 90);
    }
    if (!strcmp(words[1], "--again")) {
        control_directory = words[2];
        take_slots(words[3]);
        follow(words[4]);
        serve();
    }
    sigset_t awaited;
    sigemptyset(&awaited);
    sigaddset(&awaited, SIGUSR1);
    sigaddset(&awaited, SIGRTMIN);
    sigprocmask(SIG_BLOCK, &awaited, nullptr);
    control_directory = words[1];
    take_slots(nullptr);
    make_relay_pipes();
    serve_as(words[2]);
}
