// Threads that read, write and open in a tight loop while signals interrupt them. No call is lost or made twice.
#include "guest.h"

enum { threads = 3, numbers = 6000 };
static int source, copy, ends[2];
static unsigned char seen[numbers];
static int wrong, stops;

static void on_signal(int signal) { (void)signal; }

static void* copies(void* unused) {
    int number = 0;
    while (read(source, &number, sizeof number) == sizeof number) {
        int failed = write(copy, &number, sizeof number) != sizeof number;
        failed |= write(ends[1], &number, sizeof number) != sizeof number;
        if (number % 8 == 0) {
            char head[4] = {0};
            int fd = open("/bin/sh", O_RDONLY);
            failed |=
                lseek(fd, 1, SEEK_SET) != 1 || read(fd, head, 3) != 3 || strcmp(head, "ELF") != 0 || close(fd) != 0;
        }
        __atomic_fetch_add(&wrong, failed, __ATOMIC_RELAXED);
    }
    return unused;
}

static void* disturbs(void* all) {
    for (unsigned turn = 0; !__atomic_load_n(&stops, __ATOMIC_RELAXED); turn++) {
        kill(getpid(), SIGUSR1);
        guest_sleep_ms(1 + turn % 3);
    }
    return all;
}

static int has_each_once(int fd) {
    int number = 0, count = 0;
    while (read(fd, &number, sizeof number) == sizeof number)
        count += number >= 0 && number < numbers && !seen[number]++ ? 1 : numbers;
    return count == numbers;
}

int main(void) {
    static int all[numbers];
    for (int i = 0; i < numbers; i++) all[i] = i;
    int made = open("numbers", O_WRONLY | O_CREAT | O_TRUNC, 0600);
    TRY(write(made, all, sizeof all));
    close(made);
    TRY(pipe(ends));
    pid_t reader = fork();
    if (reader == 0) {
        close(ends[1]);
        _exit(!has_each_once(ends[0]));
    }
    close(ends[0]);
    source = open("numbers", O_RDONLY), copy = open("copy", O_WRONLY | O_CREAT | O_TRUNC, 0600);
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = on_signal, .sa_flags = SA_RESTART}, nullptr);
    pthread_t others[threads], disturber;
    pthread_create(&disturber, nullptr, disturbs, nullptr);
    for (int i = 0; i < threads; i++) pthread_create(&others[i], nullptr, copies, nullptr);
    for (int i = 0; i < threads; i++) pthread_join(others[i], nullptr);
    __atomic_store_n(&stops, 1, __ATOMIC_RELAXED);
    pthread_join(disturber, nullptr);
    close(ends[1]);
    guest_wait_for("the pipe's reader", reader);
    IS(wrong == 0);
    IS(has_each_once(open("copy", O_RDONLY)));
    unlink("copy");  // Its order varies.
    return 0;
}
