// Operations on the content, attributes and locks of files. The comment above each gives its words.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#include "actor.h"

enum { kPieceBytes = 64 << 10, kPageBytes = 4096, kMostMappings = 4 };
// Jobs set modification times in 2001, and access times in 2037, which no read overwrites. Other times are not shown.
enum { kPast = 1000000000, kFuture = 2120000000, kSetRange = 1000000 };

// Letters: r, w or b for both, then c to create, t to truncate, a to append, n for O_NONBLOCK and d for a directory.
static int flags_of(const char* letters) {
    static const char kNames[] = "rwbctand";
    static const int kFlags[] = {O_RDONLY, O_WRONLY, O_RDWR, O_CREAT, O_TRUNC, O_APPEND, O_NONBLOCK, O_DIRECTORY};
    int flags = 0;
    for (; *letters; letters++) flags |= kFlags[strchr(kNames, *letters) - kNames];
    return flags;
}

static long say_data(char* data, long bytes) {
    if (bytes >= 0) say("%ld bytes %08x", bytes, checksum(0, data, bytes));
    free(data);
    return bytes;
}

static long say_facts(int result, const struct stat* facts) {
    if (result < 0) return -1;
    return say("mode %o links %ld size %ld", facts->st_mode, (long)facts->st_nlink,
               S_ISDIR(facts->st_mode) ? 0 : facts->st_size);
}

static long put_in_slot(const char* slot, int fd) {
    if (fd < 0) return -1;
    int former = descriptor(slot);
    slots[number(slot) % kSlots] = fd;
    return close_after(former, is_alone ? fd : 0);
}

// A negative offset means the file's own.
static long write_letters(int fd, const char* letter, long bytes, long offset) {
    char* data = malloc(bytes);
    for (long i = 0; i < bytes; i++) data[i] = (char)(letter[0] + (repetition + i / 7) % 13);
    long result = offset < 0 ? write(fd, data, bytes) : pwrite(fd, data, bytes, offset);
    free(data);
    return result;
}

static long read_all(int fd, bool ignores_order) {
    unsigned char piece[kPieceBytes];
    uint32_t sum = 0;
    long total = 0, bytes = -1;
    while (fd >= 0 && (bytes = read(fd, piece, sizeof piece)) > 0) {
        total += bytes;
        if (!ignores_order) sum = checksum(sum, piece, bytes);
        for (long i = 0; ignores_order && i < bytes; i++) sum += piece[i] * piece[i] * piece[i];
    }
    say("%ld bytes %08x", total, sum);
    return close_after(fd, bytes < 0 ? -1 : (long)sum);
}

long read_file(int directory, const char* path) { return read_all(openat(directory, path, O_RDONLY), false); }

// PATH
static long do_cat(char** w) { return read_file(AT_FDCWD, w[0]); }
// PATH. The result does not depend on the order of the bytes.
static long do_tally(char** w) { return read_all(open(w[0], O_RDONLY), true); }
// SLOT PATH FLAGS
static long do_open(char** w) { return put_in_slot(w[0], open(w[1], flags_of(w[2]), 0644)); }
// PATH. It makes an empty file as mkstemp does.
static long do_temporary(char** w) {
    int fd = open(w[0], O_RDWR | O_CREAT | O_EXCL, 0600);
    return close_after(fd, fd < 0 ? -1 : 0);
}
// SLOT OTHER
static long do_dup(char** w) { return put_in_slot(w[1], dup(descriptor(w[0]))); }
// SLOT OTHER
static long do_dup2(char** w) { return dup2(descriptor(w[0]), descriptor(w[1])) < 0 ? -1 : 0; }
// SLOT OFFSET
static long do_seek(char** w) { return lseek(descriptor(w[0]), number(w[1]), SEEK_SET); }
// SLOT
static long do_tell(char** w) { return lseek(descriptor(w[0]), 0, SEEK_CUR); }
// SLOT LETTER BYTES
static long do_put(char** w) { return write_letters(descriptor(w[0]), w[1], number(w[2]), -1); }
// SLOT LETTER BYTES OFFSET
static long do_pwrite(char** w) { return write_letters(descriptor(w[0]), w[1], number(w[2]), number(w[3])); }
// SLOT
static long do_fsync(char** w) { return fsync(descriptor(w[0])); }
// SLOT BYTES
static long do_ftruncate(char** w) { return ftruncate(descriptor(w[0]), number(w[1])); }
// SLOT MODE
static long do_fchmod(char** w) { return fchmod(descriptor(w[0]), number(w[1])); }
// PATH BYTES
static long do_truncate(char** w) { return truncate(w[0], number(w[1])); }
// PATH MODE
static long do_chmod(char** w) { return chmod(w[0], number(w[1])); }
// PATH MODE
static long do_access(char** w) { return access(w[0], (int)number(w[1])); }
// SLOT FLAGS
static long do_setflags(char** w) { return fcntl(descriptor(w[0]), F_SETFL, flags_of(w[1])); }
// PATH TEXT
static long do_setxattr(char** w) { return setxattr(w[0], "user.test", w[1], strlen(w[1]), 0); }

// PATH
static long do_getxattr(char** w) {
    char* data = malloc(kTextBytes);
    return say_data(data, getxattr(w[0], "user.test", data, kTextBytes));
}

// SLOT
static long do_close(char** w) {
    int fd = descriptor(w[0]);
    slots[number(w[0]) % kSlots] = -1;
    return close(fd);
}

// SLOT
static long do_flags(char** w) {
    int flags = fcntl(descriptor(w[0]), F_GETFL);
    return flags < 0 ? -1 : say("%o %d", flags, fcntl(descriptor(w[0]), F_GETFD));
}

// SLOT BYTES
static long do_read(char** w) {
    char* data = malloc(number(w[1]));
    return say_data(data, read(descriptor(w[0]), data, number(w[1])));
}

// SLOT BYTES OFFSET
static long do_pread(char** w) {
    char* data = malloc(number(w[1]));
    return say_data(data, pread(descriptor(w[0]), data, number(w[1]), number(w[2])));
}

// SLOT BYTES OFFSET. Each repetition reads the next piece.
static long do_preadv(char** w) {
    struct iovec piece = {malloc(number(w[1])), number(w[1])};
    return say_data(piece.iov_base, preadv(descriptor(w[0]), &piece, 1, number(w[2]) + repetition * number(w[1])));
}

// PATH LETTER BYTES FLAGS
static long do_write(char** w) {
    int fd = open(w[0], flags_of(w[3]), 0644);
    return fd < 0 ? -1 : close_after(fd, write_letters(fd, w[1], number(w[2]), -1));
}

// PATH LETTER BYTES OFFSET. It changes the file in place, and keeps its modification time as `cp -p` can.
static long do_correct(char** w) {
    struct stat facts;
    int fd = open(w[0], O_WRONLY);
    if (fd < 0 || fstat(fd, &facts) < 0) return close_after(fd, -1);
    if (write_letters(fd, w[1], number(w[2]), number(w[3])) < 0) return close_after(fd, -1);
    return close_after(fd, futimens(fd, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, facts.st_mtim}));
}

// PATH
static long do_stat(char** w) {
    struct stat facts;
    return say_facts(stat(w[0], &facts), &facts);
}

static long say_statx(int directory, const char* path, int flags) {
    struct statx got;
    if (statx(directory, path, flags, STATX_BASIC_STATS | STATX_BTIME, &got) < 0) return -1;
    return say_facts(
        0, &(struct stat){.st_mode = got.stx_mode, .st_nlink = got.stx_nlink, .st_size = (off_t)got.stx_size});
}

// Every other lstat and fstat is a statx, which must tell the same.
static int is_turn_of_statx(void) {
    static _Atomic unsigned calls;
    return calls++ % 2 == 0;
}

// PATH
static long do_lstat(char** w) {
    struct stat facts;
    if (is_turn_of_statx()) return say_statx(AT_FDCWD, w[0], AT_SYMLINK_NOFOLLOW);
    return say_facts(lstat(w[0], &facts), &facts);
}

// SLOT
static long do_fstat(char** w) {
    struct stat facts;
    if (is_turn_of_statx()) return say_statx(descriptor(w[0]), "", AT_EMPTY_PATH);
    return say_facts(fstat(descriptor(w[0]), &facts), &facts);
}

// SLOT NAME
static long do_statat(char** w) {
    struct stat facts;
    return say_facts(fstatat(descriptor(w[0]), w[1], &facts, 0), &facts);
}

// PATH WHICH SECONDS, where WHICH is a, m or am
static long do_settimes(char** w) {
    struct timespec times[] = {{kFuture + number(w[2]), strchr(w[1], 'a') ? 0 : UTIME_OMIT},
                               {kPast + number(w[2]), strchr(w[1], 'm') ? 0 : UTIME_OMIT}};
    return utimensat(AT_FDCWD, w[0], times, 0);
}

// PATH
static long do_times(char** w) {
    struct stat facts;
    if (stat(w[0], &facts) < 0) return -1;
    return say("accessed %ld modified %ld", facts.st_atime >= kFuture ? facts.st_atime - kFuture : -1,
               facts.st_mtime < kPast + kSetRange ? facts.st_mtime - kPast : -1);
}

static struct timespec noted_change;

// PATH. It first lets the clock tick, so that any later change gives another ctime.
static long do_note(char** w) {
    struct stat facts;
    usleep(30000);
    for (int i = 0; i < 10; i++)
        if (stat(w[0], &facts) < 0) return -1;
    noted_change = facts.st_ctim;
    return 0;
}

// PATH. Whether its ctime differs from the noted one.
static long do_changed(char** w) {
    struct stat facts;
    return stat(w[0], &facts) < 0 ? -1 : memcmp(&facts.st_ctim, &noted_change, sizeof noted_change) != 0;
}

// PATH
static long do_map(char** w) {
    struct stat facts;
    int fd = open(w[0], O_RDONLY);
    if (fd < 0 || fstat(fd, &facts) < 0) return close_after(fd, -1);
    void* memory = mmap(NULL, facts.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    if (memory == MAP_FAILED) return close_after(fd, -1);
    say("%ld bytes %08x", facts.st_size, checksum(0, memory, facts.st_size));
    return close_after(fd, munmap(memory, facts.st_size));
}

static char* mappings[kMostMappings];

// The last digit of a path chooses its mapping.
static char** mapping_of(const char* path) { return &mappings[path[strlen(path) - 1] % kMostMappings]; }

// PATH LETTER OFFSET. The mapping stays, so later stores raise no event.
static long do_store(char** w) {
    char** mapping = mapping_of(w[0]);
    if (!*mapping) {
        int fd = open(w[0], O_RDWR);
        char* memory = fd < 0 ? MAP_FAILED : mmap(NULL, kPageBytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
        if (close_after(fd, memory == MAP_FAILED ? -1 : 0) < 0) return -1;
        *mapping = memory;
    }
    (*mapping)[number(w[2])] = w[1][0];
    return 0;
}

// PATH
static long do_unmap(char** w) {
    char* memory = *mapping_of(w[0]);
    *mapping_of(w[0]) = nullptr;
    return memory ? munmap(memory, kPageBytes) : 0;
}

// SLOT posix|ofd|flock read|write|none
static long do_lock(char** w) {
    int kind = w[2][0] == 'r' ? 0 : w[2][0] == 'w' ? 1 : 2;
    if (w[1][0] == 'f') return flock(descriptor(w[0]), (int[]){LOCK_SH, LOCK_EX, LOCK_UN}[kind] | LOCK_NB);
    struct flock lock = {.l_type = (short[]){F_RDLCK, F_WRLCK, F_UNLCK}[kind]};
    return fcntl(descriptor(w[0]), w[1][0] == 'p' ? F_SETLK : F_OFD_SETLK, &lock);
}

// PATH. Whether others hold a lock on it.
static long do_locks(char** w) {
    struct flock lock = {.l_type = F_WRLCK};
    int fd = open(w[0], O_RDONLY);
    if (fd < 0 || fcntl(fd, F_GETLK, &lock) < 0) return close_after(fd, -1);
    bool has_flock = flock(fd, LOCK_EX | LOCK_NB) < 0;
    say("record lock %s, flock %s", lock.l_type == F_UNLCK ? "free" : "held", has_flock ? "held" : "free");
    return close_after(fd, flock(fd, LOCK_UN));
}

// A take is a read whose result the test pools with those of other processes.
const Operation file_operations[] = {{"cat", do_cat},           {"tally", do_tally},
                                     {"open", do_open},         {"temporary", do_temporary},
                                     {"close", do_close},       {"dup", do_dup},
                                     {"dup2", do_dup2},         {"flags", do_flags},
                                     {"setflags", do_setflags}, {"seek", do_seek},
                                     {"tell", do_tell},         {"read", do_read},
                                     {"take", do_read},         {"pread", do_pread},
                                     {"preadv", do_preadv},     {"put", do_put},
                                     {"pwrite", do_pwrite},     {"write", do_write},
                                     {"correct", do_correct},   {"fsync", do_fsync},
                                     {"truncate", do_truncate}, {"ftruncate", do_ftruncate},
                                     {"chmod", do_chmod},       {"fchmod", do_fchmod},
                                     {"access", do_access},     {"stat", do_stat},
                                     {"lstat", do_lstat},       {"fstat", do_fstat},
                                     {"statat", do_statat},     {"settimes", do_settimes},
                                     {"times", do_times},       {"note", do_note},
                                     {"changed", do_changed},   {"setxattr", do_setxattr},
                                     {"getxattr", do_getxattr}, {"map", do_map},
                                     {"store", do_store},       {"unmap", do_unmap},
                                     {"lock", do_lock},         {"locks", do_locks},
                                     {nullptr, nullptr}};
