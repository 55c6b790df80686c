// Lists the same directory again and again, as an interpreter does that looks for modules, also while another file is open: at last nobody
// need ask for it. Each time it must find the names that are there now, by the descriptor that is the lowest free one.
#include "guest.h"
#include <dirent.h>

static void say(const char *when) {
    SAY("%s:", when);
    for (int i = 0; i < 6; i++) {
        int beside = i < 3 ? -1 : open("beside", O_RDONLY), fd = open("d", O_RDONLY | O_NONBLOCK | O_DIRECTORY | O_CLOEXEC), sum = 0;
        int kept = fcntl(fd, F_GETFD), flags = fcntl(fd, F_GETFL);
        DIR *in = fd < 0 ? NULL : fdopendir(fd);
        for (struct dirent *e; in && (e = readdir(in));) sum += e->d_name[0] == '.' ? 0 : e->d_name[0] - 'a' + 1;
        SAY(" %d,%d,%o[%d]", fd, kept, flags, sum);
        if (i == 4) close(beside);               // the lower one first
        if (in) closedir(in);
        if (i == 3 || i == 5) close(beside);
    }
    int plain = open("d", O_RDONLY), file = open("beside", O_RDONLY | O_DIRECTORY);
    SAY(" %d,%d,%o %d\n", plain, fcntl(plain, F_GETFD), fcntl(plain, F_GETFL), file);
    close(plain);
}
static void put(const char *name) {
    int fd = open(name, O_WRONLY | O_CREAT, 0644);
    write(fd, "x", 1);
    close(fd);
}

int main(void) {
    mkdir("d", 0755), mkdir("second", 0755);
    put("beside"), put("d/a"), put("second/b");
    sleep(2);                                    // what has just been changed isn't taken for something that stays
    for (int i = 0; i < 20; i++) access("nothing", F_OK), access("d/a", F_OK);
    say("at first");
    if (fork() == 0) put("d/h"), _exit(0);
    wait(NULL);
    say("a child has put a name there");
    TRY(rename("d", "gone"));
    TRY(rename("second", "d"));
    sleep(2);
    say("another one has its name");
    TRY(unlink("d/b"));
    say("it is empty");
    TRY(rmdir("d"));
    say("it is gone");
    return 0;
}
