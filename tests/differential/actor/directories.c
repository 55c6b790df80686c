// Operations on names and directories. The comment above each gives its words.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "actor.h"

enum { kListingBytes = 32 << 10, kMostEntries = 20000, kNameBytes = 300 };

// The order of entries is the file system's choice, so a listing is the sum of what each entry gives.
typedef struct {
    long count;
    uint32_t sum;
} Listing;

// It returns a checksum, or -1 for an entry that is not to be counted.
typedef long Visit(int directory, const struct dirent64* entry);

static long list(int fd, long buffer_bytes, Visit* visit, Listing* listing) {
    char* buffer = malloc(buffer_bytes);
    long bytes = -1;
    while (fd >= 0 && listing->count < kMostEntries && (bytes = getdents64(fd, buffer, buffer_bytes)) > 0)
        for (long at = 0; at < bytes;) {
            const struct dirent64* entry = (void*)(buffer + at);
            at += entry->d_reclen;
            long sum = entry->d_name[0] == '.' ? -1 : visit(fd, entry);
            if (sum < 0) continue;
            listing->count++;
            listing->sum += checksum(sum, entry->d_name, strlen(entry->d_name));
        }
    free(buffer);
    say("%ld entries %08x", listing->count, listing->sum);
    return bytes < 0 ? -1 : (long)listing->sum;
}

static long list_path(int directory, const char* path, long buffer_bytes, Visit* visit) {
    int fd = openat(directory, path, O_RDONLY | O_DIRECTORY);
    return close_after(fd, list(fd, buffer_bytes, visit, &(Listing){0}));
}

static long type_of(int directory, const struct dirent64* entry) {
    (void)directory;
    return entry->d_type;
}

// A look at /proc is a round trip, which ends a snapshot of the directory in the middle of the listing.
static long ask_home(int directory, const struct dirent64* entry) {
    struct stat facts;
    return type_of(directory, entry) + (stat("/proc/self/stat", &facts) < 0);
}

static long descend(int directory, const struct dirent64* entry) {
    long sum = entry->d_type == DT_DIR ? list_path(directory, entry->d_name, kListingBytes, descend)
                                       : read_file(directory, entry->d_name);
    return sum < 0 ? errno : sum;
}

static bool is_input(const struct dirent64* entry) { return entry->d_name[0] == 'i'; }

static long consume(int directory, const struct dirent64* entry) {
    if (!is_input(entry)) return -1;
    return unlinkat(directory, entry->d_name, 0) < 0 ? errno : 0;
}

static long convert(int directory, const struct dirent64* entry) {
    if (!is_input(entry)) return -1;
    char name[kNameBytes];
    snprintf(name, sizeof name, "out-%s", entry->d_name);
    int fd = openat(directory, name, O_WRONLY | O_CREAT, 0644);
    return close_after(fd, fd) < 0 ? errno : 0;
}

// PATH
static long do_list(char** w) { return list_path(AT_FDCWD, w[0], kListingBytes, type_of); }
// PATH. It reads every file below.
static long do_walk(char** w) { return list_path(AT_FDCWD, w[0], kListingBytes, descend); }
// PATH BUFFER_BYTES. It removes each input while it lists them, and must meet each once.
static long do_consume(char** w) { return list_path(AT_FDCWD, w[0], number(w[1]), consume); }
// PATH BUFFER_BYTES. It creates a file for each input while it lists them, and must meet each once.
static long do_convert(char** w) { return list_path(AT_FDCWD, w[0], number(w[1]), convert); }
// PATH
static long do_unlink(char** w) { return unlink(w[0]); }
// PATH NEW_PATH
static long do_rename(char** w) { return rename(w[0], w[1]); }
// PATH NEW_PATH
static long do_link(char** w) { return link(w[0], w[1]); }
// TARGET PATH
static long do_symlink(char** w) { return symlink(w[0], w[1]); }
// PATH [MODE]
static long do_mkdir(char** w) { return mkdir(w[0], w[1] && *w[1] ? (mode_t)number(w[1]) : 0755); }
// PATH
static long do_rmdir(char** w) { return rmdir(w[0]); }
// PATH. It removes the file, or creates it if there is none.
static long do_toggle(char** w) { return unlink(w[0]) == 0 ? 1 : mknod(w[0], S_IFREG | 0644, 0); }

// SLOT BUFFER_BYTES
static long do_scan(char** w) {
    int fd = descriptor(w[0]);
    return lseek(fd, 0, SEEK_SET) < 0 ? -1 : list(fd, number(w[1]), ask_home, &(Listing){0});
}

// PATH
static long do_readlink(char** w) {
    char target[kNameBytes] = "";
    return readlink(w[0], target, sizeof target - 1) < 0 ? -1 : say("%.80s", target);
}

// PATH COUNT. It creates inputs in that directory.
static long do_fill(char** w) {
    for (long i = 0; i < number(w[1]); i++) {
        char path[kNameBytes];
        snprintf(path, sizeof path, "%s/in-%ld", w[0], i);
        if (mknod(path, S_IFREG | 0644, 0) < 0 && errno != EEXIST) return -1;
    }
    return 0;
}

const Operation directory_operations[] = {{"list", do_list},       {"walk", do_walk},         {"scan", do_scan},
                                          {"consume", do_consume}, {"convert", do_convert},   {"fill", do_fill},
                                          {"unlink", do_unlink},   {"rename", do_rename},     {"link", do_link},
                                          {"symlink", do_symlink}, {"mkdir", do_mkdir},       {"rmdir", do_rmdir},
                                          {"toggle", do_toggle},   {"readlink", do_readlink}, {nullptr, nullptr}};
