// Processes and threads copy records through the same two open files. Each record is copied exactly once.
#include "guest.h"

enum { records = 1500, words = 32 };
static int from, to;

static void copy(int most) {
    int record[words];
    const ssize_t bytes = sizeof record;
    while (most-- > 0 && read(from, record, bytes) == bytes) write(to, record, bytes);
}

static void* copy_some(void* unused) {
    copy(200);
    return unused;
}

int main(void) {
    static int all[records + 1][words], seen[records];
    for (int i = 0; i < records; i++) all[i][0] = i;
    to = creat("from", 0600);
    TRY(write(to, all, records * sizeof all[0]));
    close(to);
    from = open("from", O_RDONLY), to = open("to", O_RDWR | O_CREAT, 0600);
    guest_sleep_ms(30);  // Home guards only files that are older than a clock tick.
    copy(100);
    pthread_t thread;
    pthread_create(&thread, nullptr, copy_some, nullptr);
    copy(200);
    pthread_join(thread, nullptr);
    pid_t child = fork();
    if (child == 0) copy(100), _exit(0);
    guest_wait_for("the child that read alone", child);
    TRY(lseek(from, 0, SEEK_CUR));
    child = fork();
    copy(records);
    if (child == 0) _exit(0);
    guest_wait_for("the child that read beside its parent", child);
    TRY(pread(to, all, sizeof all, 0));
    int distinct = 0;
    for (int i = 0; i < records; i++) distinct += !seen[all[i][0]]++;
    IS(distinct == records);
    unlink("to");
}
