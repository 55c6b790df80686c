// file_server SOURCE MOUNT_POINT GATE serves a directory by FUSE, and lets the kernel cache no names or attributes.
// It reports each request to the socket GATE, and answers when the test lets it pass (harness/file_server.py).
#define _GNU_SOURCE
#define FUSE_USE_VERSION 31
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fuse3/fuse.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/statvfs.h>
#include <sys/un.h>
#include <unistd.h>

static struct sockaddr_un gate = {.sun_family = AF_UNIX};
static int source;

static void await_gate(const char* operation, int caller, off_t offset, const char* path) {
    char text[512];
    int bytes = snprintf(text, sizeof text, "%s %d %ld %.400s", operation, caller, offset, path ? path : "");
    int fd = socket(AF_UNIX, SOCK_SEQPACKET, 0);
    if (fd < 0) abort();
    if (connect(fd, (struct sockaddr*)&gate, sizeof gate) == 0 && send(fd, text, bytes, MSG_NOSIGNAL) == bytes)
        TEMP_FAILURE_RETRY(recv(fd, text, 1, 0));
    close(fd);
}

// Returns the path below the source directory.
static const char* admit(const char* operation, const char* path, off_t offset) {
    await_gate(operation, fuse_get_context()->pid, offset, path);
    return path && path[1] ? path + 1 : ".";
}

static int result_of(long result) { return result < 0 ? -errno : (int)result; }

static void* serve_init(struct fuse_conn_info* connection, struct fuse_config* config) {
    (void)connection;
    config->entry_timeout = config->attr_timeout = config->negative_timeout = 0;
    config->hard_remove = 1;
    await_gate("init", getpid(), 0, "/");
    return NULL;
}

// A lookup arrives here too.
static int serve_getattr(const char* path, struct stat* status, struct fuse_file_info* file) {
    path = admit("getattr", path, 0);
    return result_of(file ? fstat((int)file->fh, status) : fstatat(source, path, status, AT_SYMLINK_NOFOLLOW));
}

static int serve_statfs(const char* path, struct statvfs* status) {
    admit("statfs", path, 0);
    return result_of(fstatvfs(source, status));
}

static int serve_access(const char* path, int mode) {
    return result_of(faccessat(source, admit("access", path, 0), mode, 0));
}

// Without this the kernel would stop asking, for example for a program's capabilities.
static int serve_getxattr(const char* path, const char* name, char* value, size_t bytes) {
    (void)name, (void)value, (void)bytes;
    admit("getxattr", path, 0);
    return -ENODATA;
}

static int serve_readlink(const char* path, char* target, size_t room) {
    int bytes = result_of(readlinkat(source, admit("readlink", path, 0), target, room - 1));
    if (bytes < 0) return bytes;
    target[bytes] = 0;
    return 0;
}

static int serve_readdir(const char* path, void* buffer, fuse_fill_dir_t fill, off_t offset,
                         struct fuse_file_info* file, enum fuse_readdir_flags flags) {
    (void)file, (void)flags;
    struct dirent** entries = nullptr;
    int count = result_of(scandirat(source, admit("readdir", path, offset), &entries, nullptr, alphasort));
    for (int i = 0; i < count; i++) {
        fill(buffer, entries[i]->d_name, nullptr, 0, 0);
        free(entries[i]);
    }
    free((void*)entries);
    return count < 0 ? count : 0;
}

static int serve_create(const char* path, mode_t mode, struct fuse_file_info* file) {
    int fd = result_of(openat(source, admit("open", path, 0), file->flags & (O_ACCMODE | O_CREAT | O_TRUNC), mode));
    file->fh = fd;
    return fd < 0 ? fd : 0;
}

static int serve_open(const char* path, struct fuse_file_info* file) { return serve_create(path, 0, file); }

static int serve_read(const char* path, char* data, size_t bytes, off_t offset, struct fuse_file_info* file) {
    admit("read", path, offset);
    return result_of(pread((int)file->fh, data, bytes, offset));
}

static int serve_write(const char* path, const char* data, size_t bytes, off_t offset, struct fuse_file_info* file) {
    admit("write", path, offset);
    return result_of(pwrite((int)file->fh, data, bytes, offset));
}

static int serve_flush(const char* path, struct fuse_file_info* file) {
    (void)file;
    admit("flush", path, 0);
    return 0;
}

static int serve_fsync(const char* path, int only_data, struct fuse_file_info* file) {
    (void)only_data, (void)file;
    admit("fsync", path, 0);
    return 0;
}

static int serve_release(const char* path, struct fuse_file_info* file) {
    admit("release", path, 0);
    return result_of(close((int)file->fh));
}

static int serve_truncate(const char* path, off_t bytes, struct fuse_file_info* file) {
    (void)file;
    int fd = openat(source, admit("truncate", path, bytes), O_WRONLY);
    int result = result_of(fd < 0 ? -1 : ftruncate(fd, bytes));
    close(fd);
    return result;
}

static int serve_chmod(const char* path, mode_t mode, struct fuse_file_info* file) {
    (void)file;
    return result_of(fchmodat(source, admit("chmod", path, 0), mode, 0));
}

static int serve_unlink(const char* path) { return result_of(unlinkat(source, admit("unlink", path, 0), 0)); }

static int serve_rename(const char* path, const char* new_path, unsigned flags) {
    return result_of(renameat2(source, admit("rename", path, 0), source, new_path + 1, flags));
}

int main(int count, char** words) {
    static const struct fuse_operations operations = {.init = serve_init,
                                                      .getattr = serve_getattr,
                                                      .statfs = serve_statfs,
                                                      .access = serve_access,
                                                      .getxattr = serve_getxattr,
                                                      .readlink = serve_readlink,
                                                      .readdir = serve_readdir,
                                                      .create = serve_create,
                                                      .open = serve_open,
                                                      .read = serve_read,
                                                      .write = serve_write,
                                                      .flush = serve_flush,
                                                      .fsync = serve_fsync,
                                                      .release = serve_release,
                                                      .truncate = serve_truncate,
                                                      .chmod = serve_chmod,
                                                      .unlink = serve_unlink,
                                                      .rename = serve_rename};
    if (count != 4) return 2;
    source = open(words[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (source < 0) {
        perror(words[1]);
        return 1;
    }
    snprintf(gate.sun_path, sizeof gate.sun_path, "%s", words[3]);
    char* options[] = {words[0], "-f", "-omax_threads=64,max_idle_threads=64", words[2], nullptr};
    return fuse_main(4, options, &operations, NULL);
}
