// Children that are at all sorts of things are ended from outside, in all sorts of ways, two at a time. Their parent, and its job, go on.
#include "guest.h"

static void ring(int signal) { (void)signal; }
static void *nothing(void *unused) { return unused; }
__attribute__((noinline)) static void vforks(void) {
    if (!vfork()) _exit(0);
}

_Noreturn static void be_busy(int how, char *self, volatile char *shared, int pipe_end) {
    static char much[1 << 17];
    pthread_t thread;
    if (how == 0) signal(SIGALRM, ring), ualarm(900, 900);
    if (how == 1) shared = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, open("file", O_RDWR), 0);
    if (how >= 8) pthread_create(&thread, NULL, guest_pause, NULL);
    for (;; usleep(500)) {
        if (shared) shared[0]++;
        if (how == 2 || how == 8) pthread_create(&thread, NULL, nothing, NULL), pthread_join(thread, NULL);
        if (how == 3) vforks(), wait(NULL);
        if (how == 4) fork() ? wait(NULL) : (_exit(0), 0);
        if (how == 5) write(pipe_end, much, sizeof much);
        if (how == 6 || how == 9) usleep(5000), execl(self, self, "again", NULL);
        if (how == 7) sleep(100);
    }
}

int main(int argc, char **argv) {
    if (argc > 1) be_busy(6, argv[0], NULL, -1);
    int ends[2], as_meant = 0, signals[] = {SIGKILL, SIGTERM, SIGKILL, SIGSEGV, SIGRTMIN};
    pipe(ends), ftruncate(open("file", O_CREAT | O_RDWR, 0600), 4096);
    for (int round = 0; round < 50; round++) {
        char *shared = round % 3 ? NULL : mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        pid_t children[2];
        for (int i = 0; i < 2; i++)
            if (!(children[i] = fork())) be_busy((round + i * (round / 10)) % 10, argv[0], shared, ends[1]);
        if (shared) munmap(shared, 4096);
        for (int i = 0; i < 2; i++) {
            int status, signal = signals[rand() % 5], stops = rand() % 5 == 0;
            usleep(rand() % 25000);
            if (stops) kill(children[i], SIGSTOP), usleep(rand() % 10000);
            kill(children[i], signal), kill(children[i], stops ? SIGCONT : 0), waitpid(children[i], &status, 0);
            as_meant += WIFSIGNALED(status) && WTERMSIG(status) == signal;
        }
    }
    unlink("file");
    SAY("ended as meant: %d\n", as_meant);
    return 0;
}
