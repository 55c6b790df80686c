// Newer C libraries make all blocking calls at one site. It is rewritten while threads wait there, and while a handler
// has interrupted a call there. Handlers must see the program's own addresses, because pthread_cancel relies on those.
#define _GNU_SOURCE
#include <semaphore.h>

#include "call_shapes.h"
#include "guest.h"

static const struct call_shape* shape;
static int log_file, ends[2];
static sem_t handled;
static volatile int has_met_call, has_seen_island, failures;

static long call(long nr, long a, const void* b, long c) { return shape->function(a, (long)b, c, 0, 0, 0, nr); }

static void write_log(void) {
    for (int i = 0; i < 100; i++)
        if (call(SYS_write, log_file, "x", 1) != 1) failures++;
}

static void on_signal(int signal, siginfo_t* info, void* context) {
    (void)signal, (void)info;
    greg_t at = ((ucontext_t*)context)->uc_mcontext.gregs[REG_RIP];
    if (at < 0x400000) has_seen_island = 1;
    if (at == (greg_t)shape->call && !has_met_call) has_met_call = 1, write_log();
    sem_post(&handled);
}

static void* reads(void* unused) {
    char byte = 0;
    if (call(SYS_read, ends[0], &byte, 1) != 1 || byte != 'y') failures++;
    return unused;
}

static void* sleeps(void* unused) {
    if (call(SYS_nanosleep, (long)&(struct timespec){0, 20000000}, nullptr, 0) != 0) failures++;
    return unused;
}

static void interrupt_read(pthread_t thread) {
    for (has_met_call = 0; !has_met_call; sem_wait(&handled)) guest_sleep_ms(1), pthread_kill(thread, SIGUSR1);
}

int main(void) {
    log_file = creat("log", 0600);
    pipe(ends);
    sem_init(&handled, 0, 0);
    sigaction(SIGUSR1, &(struct sigaction){.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART}, nullptr);
    for (shape = call_shapes; shape < call_shapes + CALL_SHAPES; shape++) {
        pthread_t threads[3];
        for (int i = 0; i < 3; i++) pthread_create(&threads[i], nullptr, i < 2 ? reads : sleeps, nullptr);
        for (int i = 0; i < 3; i++) interrupt_read(threads[i % 2]);
        write(ends[1], "yy", 2);
        for (int i = 0; i < 3; i++) pthread_join(threads[i], nullptr);
        TRY(lseek(log_file, 0, SEEK_CUR));
    }
    IS(failures == 0 && !has_seen_island);
}
