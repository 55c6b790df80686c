// Has enough memory for a pre-copy. With an argument, a first byte on stdin makes its main thread begin a long wait.
#include "guest.h"
// After guest.h, which asks for the GNU extensions.
#include <semaphore.h>

enum { kBytes = 16 << 20 };
static sem_t first_byte;
static int second_byte[2];

static void* reads(void* unused) {
    char byte = 0;
    if (read(0, &byte, 1) == 1) sem_post(&first_byte);
    if (read(0, &byte, 1) < 0) SAY("read: %s\n", strerrorname_np(errno));
    sem_post(&first_byte);
    write(second_byte[1], "", 1);
    return unused;
}

int main(int argc, char** argv) {
    (void)argv;
    static volatile char memory[kBytes];
    for (int i = 0; i < kBytes; i += 512) memory[i] = 1;
    pthread_t reader;
    if (pipe(second_byte) || sem_init(&first_byte, 0, 0) || pthread_create(&reader, nullptr, reads, nullptr)) return 1;
    if (argc > 1) SAY("ready\n");
    sem_wait(&first_byte);
    TRY(poll(&(struct pollfd){second_byte[0], POLLIN, 0}, 1, -1));
    pthread_join(reader, nullptr);
    int sum = 0;
    for (int i = 0; i < kBytes; i += 512) sum += memory[i];
    SAY("%d\n", sum);
    return 0;
}
