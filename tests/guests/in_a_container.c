// in_a_container [--crowded] COMMAND…: executes it under a filter of system calls that refuses what containers' filters refuse.
// --crowded: and its neighbours have used up the inotify instances that a user may have.
#include "guest.h"
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>

#define REFUSE(call, error) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error)

int main(int argc, char **argv) {
    int crowded = argc > 1 && !strcmp(argv[1], "--crowded");
    argc -= crowded, argv += crowded;
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        REFUSE(SYS_clone3, ENOSYS), REFUSE(SYS_io_uring_setup, EPERM), REFUSE(SYS_userfaultfd, EPERM),
        REFUSE(SYS_unshare, EPERM), REFUSE(SYS_setns, EPERM), REFUSE(SYS_mount, EPERM), REFUSE(SYS_keyctl, EPERM),
        REFUSE(crowded ? SYS_inotify_init1 : SYS_keyctl, EMFILE),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof code / sizeof *code, code};
    if (argc > 1 && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0)
        execvp(argv[1], argv + 1);
    perror("in_a_container");
    return 127;
}
