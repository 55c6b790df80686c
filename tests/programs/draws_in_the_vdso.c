// Draws random bytes in the kernel's vDSO without any system call, as glibc 2.41 does, until it gets SIGUSR1.
#include <dlfcn.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>

static char buffer[32 << 20];
static volatile sig_atomic_t stops;

static void on_signal(int signal) { stops = signal; }

int main(void) {
    long (*draw)(void*, size_t, unsigned, void*, size_t) =
        dlsym(dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD), "__vdso_getrandom");
    int state_needs[16] = {0}, again[16] = {0};  // Its size, protection and flags.
    setvbuf(stdout, nullptr, _IONBF, 0);
    if (!draw || draw(NULL, 0, 0, state_needs, ~0UL) != 0) return puts("none") < 0;
    void* state = mmap(NULL, 4096, state_needs[1], state_needs[2], -1, 0);
    signal(SIGUSR1, on_signal);
    for (int round = 0; !stops; round++) {
        if (draw(buffer, sizeof buffer, 0, state, state_needs[0]) <= 0) return 1;
        if (round == 0) puts("drawing");
    }
    puts(draw(NULL, 0, 0, again, ~0UL) != 0 || again[0] == state_needs[0] ? "sound" : "the query fills in nothing");
}
