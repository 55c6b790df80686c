// Asks for the facts of an old file again and again, as an interpreter does of a module's source: at last nobody need be asked. They must
// be what the open file tells, whatever has happened to it, and by whichever of its names.
#include "guest.h"

static void make_old(const char *name) { utimensat(AT_FDCWD, name, (struct timespec[]){{1000000, 0}, {1000000, 0}}, 0); }
static void put(const char *name, const char *what) {
    int fd = open(name, O_WRONLY | O_CREAT | O_APPEND, 0644);
    write(fd, what, strlen(what));
    close(fd);
}
static void say(const char *when) {
    struct stat by_name, itself;
    int there = stat("a", &by_name) == 0, fd = open("a", O_PATH);
    int same = there && fstat(fd, &itself) == 0 && memcmp(&by_name, &itself, sizeof itself) == 0;
    close(fd);
    SAY("%s: %d %d, %ld bytes\n", when, there, same, there ? (long)by_name.st_size : 0);
    make_old("a");
    for (int i = 0; i < 4; i++) stat("a", &by_name);
}

int main(void) {
    put("a", "first"), put("b", "the second"), make_old("b");
    int reads = open("a", O_RDONLY), writes = open("a", O_WRONLY);
    for (int i = 0; i < 20; i++) access("nothing", F_OK), access("a", F_OK);
    say("at first");
    read(reads, &(char){0}, 1);
    say("read by who had it open");
    pwrite(writes, "!", 1, 5);
    say("written to, likewise");
    mmap(NULL, 1, PROT_READ, MAP_PRIVATE, open("a", O_RDONLY), 0);
    say("mapped");
    TRY(link("a", "other"));
    say("with a second name");
    if (fork() == 0) put("other", "more"), _exit(0);
    wait(NULL);
    say("written to by that");
    TRY(chmod("other", 0600));
    say("with other rights");
    TRY(rename("b", "a"));
    say("another one has its name");
    TRY(unlink("a"));
    say("it is gone");
    return 0;
}
