// Uses the files that a FUSE server has in m/, as integration/served_files.py tells it. A command is a line with the
// name of an action and its argument, and each answer ends with a line that has only a dot.
#include "guest.h"

#include <dirent.h>
#include <dlfcn.h>
#include <spawn.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/statfs.h>
#include <sys/uio.h>
#include <sys/un.h>

enum { kPage = 4096, kSmall = 16 * kPage, kBig = 1200 << 10, kLine = 1000 };
// What the pages of m/arguments hold. The others have zeroes.
enum { kDataPath = 0, kProgramPath = kPage, kVariable = 2 * kPage, kZeroes = 3 * kPage };

static char* argument;
static int reader = -1, writer = -1;
static char *small, *big, *shared, *arguments;

static void obey(void);

static unsigned sum_of(const char* data, long bytes) {
    unsigned sum = 0;
    while (bytes-- > 0) sum = sum * 31 + *data++;
    return sum;
}

// Each open makes the kernel drop the file's pages, so the next touch has to ask the server.
static char* map(const char* path, size_t bytes, int protection, int flags) {
    int fd = open(path, flags == MAP_SHARED && protection & PROT_WRITE ? O_RDWR : O_RDONLY);
    char* start = mmap(NULL, bytes, protection, flags, fd, 0);
    if (start == MAP_FAILED) SAY("mmap of %s: %s\n", path, strerrorname_np(errno));
    close(fd);
    return start;
}

static char* untouched(void) { return map("m/arguments", kSmall, PROT_READ | PROT_WRITE, MAP_PRIVATE); }

static void connect_to_test(void) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    strncpy(address.sun_path, getenv("TEST_SOCKET"), sizeof address.sun_path - 1);
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    if (connect(fd, &address, sizeof address) < 0) _exit(99);
    dup2(fd, 0), dup2(fd, 1), close(fd);
    SAY("%d\n", getpid());
}

static void do_echo(void) { SAY("%s\n", argument); }
static void do_sh(void) { guest_say_status("sh", system(argument)); }
static void do_exit(void) { exit(atoi(argument)); }
static void do_chdir(void) { TRY(chdir(argument)); }
static void do_exec(void) { TRY(execlp(argument, argument, NULL)); }
static void do_fexec(void) { TRY(fexecve(open(argument, O_RDONLY | O_CLOEXEC), (char*[]){"it", nullptr}, environ)); }
static void do_dlopen(void) { IS(dlopen(argument, RTLD_NOW) != NULL); }
static void do_wait(void) { guest_wait_for("the child", atoi(argument)); }

static void do_fork(void) {
    if (fork() == 0) connect_to_test();
}

// Afterwards it needs nothing of the server.
static void do_leave_mount(void) {
    dup2(open("/dev/null", O_WRONLY | O_CLOEXEC), 2);
    setenv("PATH", "/usr/bin:/bin", 1);
    unsetenv("PWD");
    chdir("/");
    do_exec();
}

static void do_stat(void) {
    struct stat status = {0};
    struct statfs system = {0};
    char target[100] = "";
    TRY(stat(argument, &status));
    TRY(statfs(argument, &system));
    TRY(access(argument, R_OK));
    TRY(readlink(argument, target, sizeof target - 1));
    SAY("mode %o, %ld bytes, type %lx, target %s\n", status.st_mode, S_ISDIR(status.st_mode) ? 0 : status.st_size,
        system.f_type, target);
}

static void do_list(void) {
    DIR* directory = opendir(argument);
    for (struct dirent* entry; directory && (entry = readdir(directory));) SAY("entry %s\n", entry->d_name);
    TRY(closedir(directory));
}

static void do_open(void) { WORKS(reader = open(argument, O_RDONLY | O_CLOEXEC)); }
static void do_create(void) { WORKS(writer = open(argument, O_RDWR | O_CREAT | O_TRUNC | O_APPEND, 0644)); }

static void do_pread(void) {
    char data[kPage];
    SAY("%x\n", sum_of(data, TRY(pread(reader, data, sizeof data, atol(argument)))));
}

// Runs of small reads and writes are what gets delegated.
static void do_read(void) {
    char data[3000];
    unsigned sum = 0;
    struct stat status;
    for (int i = 0; i < 20; i++) sum += sum_of(data, read(reader, data, sizeof data));
    sum += sum_of(data, readv(reader, &(struct iovec){data, sizeof data}, 1));
    TRY(fstat(reader, &status));
    SAY("%x up to %ld of %ld\n", sum, lseek(reader, 0, SEEK_CUR), status.st_size);
}

static void do_write(void) {
    long bytes = 0;
    for (int i = 0; i < 20; i++) bytes += write(writer, "a line\n", 7);
    SAY("%ld up to %ld\n", bytes, lseek(writer, 0, SEEK_CUR));
}

static void do_change(void) {
    TRY(fsync(writer));
    TRY(ftruncate(writer, 70));
    TRY(fchmod(writer, 0600));
    TRY(fcntl(writer, F_SETFL, 0));
    TRY(copy_file_range(reader, &(off_t){0}, writer, nullptr, 100, 0));
}

static void do_lock(void) {
    TRY(flock(reader, LOCK_SH));
    TRY(fcntl(writer, F_SETLKW, &(struct flock){.l_type = F_WRLCK, .l_len = 10}));
    TRY(fcntl(writer, F_OFD_SETLK, &(struct flock){.l_type = F_WRLCK, .l_start = 10, .l_len = 10}));
}

static void do_test_locks(void) {
    int fd = open(argument, O_RDWR);
    for (int start = 0; start < 30; start += 10) {
        struct flock lock = {.l_type = F_WRLCK, .l_start = start, .l_len = 10};
        fcntl(fd, F_GETLK, &lock);
        IS(lock.l_type == F_UNLCK);
    }
    close(fd);
}

static void do_close(void) {
    TRY(close(dup(reader)));
    TRY(dup2(2, writer) == writer);
    TRY(close(writer));
    TRY(syscall(SYS_close_range, reader, reader, 0));
}

static void do_map(void) {
    small = map("m/small", kSmall, PROT_READ | PROT_WRITE, MAP_PRIVATE);
    big = map("m/big", kBig, PROT_READ, MAP_PRIVATE);
    arguments = untouched();
}

static void do_touch(void) {
    small[kPage]++;
    SAY("%x %x\n", sum_of(big + kBig / 2, kPage), sum_of(small, kSmall));
}

static void do_unmap(void) {
    TRY(madvise(small, kSmall, MADV_DONTNEED));
    SAY("%x\n", sum_of(small, kSmall));
    TRY(munmap(small, kSmall) | munmap(big, kBig) | munmap(arguments, kSmall));
}

static void do_view(void) {
    char* view = map(argument, kSmall, PROT_READ, MAP_SHARED);
    SAY("%x\n", sum_of(view, kSmall));
    TRY(munmap(view, kSmall));
}

static void do_share(void) { shared = map(argument, 2 * kPage, PROT_READ | PROT_WRITE, MAP_SHARED); }
static void do_store(void) { SAY("%d\n", ++shared[kPage]); }
static void do_unshare(void) { TRY(msync(shared, 2 * kPage, MS_SYNC) | munmap(shared, 2 * kPage)); }

static void do_pass_path(void) { TRY(access(arguments + kDataPath, R_OK)); }

static void do_pass_arguments(void) {
    int ends[2];
    pipe(ends);
    TRY(close(open(untouched() + kDataPath, O_RDONLY)));
    TRY(stat("/", (struct stat*)untouched()));
    TRY(write(ends[1], untouched(), 100));
    TRY(read(ends[0], untouched(), 100));
    TRY(nanosleep((struct timespec*)(untouched() + kZeroes), nullptr));
    TRY(syscall(SYS_rt_sigprocmask, SIG_BLOCK, untouched() + kZeroes, NULL, 8));
    TRY(syscall(SYS_rt_sigaction, SIGUSR2, untouched() + kZeroes, untouched(), 8));
    TRY(syscall(SYS_clock_gettime, CLOCK_PROCESS_CPUTIME_ID, untouched()));
    TRY(syscall(SYS_getrusage, 0, untouched()));
    TRY(syscall(SYS_sched_getaffinity, 0, 128, untouched()) > 0);
    close(ends[0]), close(ends[1]);
}

static void do_spawn(void) {
    pid_t child = 0;
    char *path = untouched() + kProgramPath, *word = untouched(), *variable = untouched() + kVariable;
    int error =
        posix_spawn(&child, path, nullptr, nullptr, (char*[]){"echo", word, nullptr}, (char*[]){variable, nullptr});
    // The child prints too, so the parent says nothing before its end.
    TRY(waitpid(child, (int*)untouched(), 0) == child);
    SAY("posix_spawn: %d\n", error);
}

static void on_signal(int number) { SAY("signal %d\n", number); }

static void do_signal_stack(void) {
    TRY(sigaltstack(&(stack_t){.ss_sp = untouched(), .ss_size = kSmall}, nullptr));
    TRY(sigaction(SIGUSR1, &(struct sigaction){.sa_handler = on_signal, .sa_flags = SA_ONSTACK}, nullptr));
}

static void do_raise(void) { TRY(kill(getpid(), SIGUSR1)); }

// From now on it runs on a stack that the server's file backs.
static void do_switch_stack(void) {
    static ucontext_t context;
    getcontext(&context);
    context.uc_stack = (stack_t){.ss_sp = untouched(), .ss_size = kSmall};
    makecontext(&context, obey, 0);
    setcontext(&context);
}

// It waits for the next command in a call whose buffer it has never touched, and answers that command with its text.
static void do_receive(void) {
    char* buffer = untouched() + kZeroes;
    SAY(".\n");
    TRY(read(0, buffer, kLine));
    SAY("%s", buffer);
}

#define ACTION(name) {#name, do_##name}
static const struct {
    const char* name;
    void (*make)(void);
} actions[] = {ACTION(echo),         ACTION(sh),      ACTION(exit),         ACTION(chdir),          ACTION(exec),
               ACTION(fexec),        ACTION(dlopen),  ACTION(wait),         ACTION(fork),           ACTION(stat),
               ACTION(list),         ACTION(open),    ACTION(create),       ACTION(pread),          ACTION(read),
               ACTION(write),        ACTION(change),  ACTION(lock),         ACTION(test_locks),     ACTION(close),
               ACTION(map),          ACTION(touch),   ACTION(unmap),        ACTION(view),           ACTION(share),
               ACTION(store),        ACTION(unshare), ACTION(pass_path),    ACTION(pass_arguments), ACTION(spawn),
               ACTION(signal_stack), ACTION(raise),   ACTION(switch_stack), ACTION(receive),        ACTION(leave_mount),
               {nullptr, nullptr}};

static void obey(void) {
    for (;;) {
        char line[kLine];
        SAY(".\n");
        // A poll has no effect, so a guest that waits here keeps its checkpoint.
        TEMP_FAILURE_RETRY(poll(&(struct pollfd){.events = POLLIN}, 1, -1));
        long bytes = read(0, line, sizeof line);
        if (bytes <= 0) exit(0);
        line[bytes - 1] = 0;
        argument = line;
        const char* name = strsep(&argument, " ");
        int i = 0;
        while (actions[i].name && strcmp(actions[i].name, name) != 0) i++;
        if (!actions[i].name) abort();
        actions[i].make();
    }
}

// After an exec it has its connection already.
int main(int count, char** words) {
    if (count > 1 && !strcmp(words[1], "first")) connect_to_test();
    obey();
}
