// Child after child dies of a signal that leaves a core file, by its own hand or its parent's. Whoever wants to move it just then must
// not cost it that.
#include "guest.h"
#include <sys/resource.h>

int main(void) {
    const int signals[] = {SIGABRT, SIGQUIT, SIGSEGV, SIGTRAP, SIGXCPU};
    struct rlimit limit;
    getrlimit(RLIMIT_CORE, &limit);
    limit.rlim_cur = limit.rlim_max < 1 << 20 ? limit.rlim_max : 1 << 20;
    setrlimit(RLIMIT_CORE, &limit);
    mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);      // so that parent and child move together
    int right = 0, dumped = 0;
    for (int i = 0; i < 200; i++) {
        int signal = signals[i % 5], by_itself = i % 2, status;
        pid_t child = fork();
        if (child == 0 && !by_itself) pause();
        usleep(i * 37 % 3000);
        if (child == 0) raise(signal);
        if (!by_itself) kill(child, signal);
        waitpid(child, &status, 0);
        right += WTERMSIG(status) == signal, dumped += WCOREDUMP(status) != 0;
        char name[32];
        sprintf(name, "core.%d", child);
        unlink("core"), unlink(name);
    }
    SAY("%d have died of their signal, %d have left a core\n", right, dumped);
}
