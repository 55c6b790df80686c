// A process exits while another thread changes an action, as libcurl does for SIGPIPE around each transfer.
#include "guest.h"

enum { kChildren = 300 };
static _Atomic int changes;

static void* keep_changing(void* unused) {
    for (;; changes++) signal(SIGPIPE, changes % 2 ? SIG_IGN : SIG_DFL);
    return unused;
}

int main(void) {
    int ended = 0;
    for (int child = 0; child < kChildren; child++) {
        if (fork() == 0) {
            pthread_t thread;
            pthread_create(&thread, nullptr, keep_changing, nullptr);
            while (changes < 10) usleep(200);
            _exit(0);
        }
        int status = -1;
        wait(&status);
        ended += status == 0;
    }
    IS(ended == kChildren);
}
