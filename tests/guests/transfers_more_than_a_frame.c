// A blocking write takes all that it is given, and so does a receive with MSG_WAITALL, however much that is.
#define _GNU_SOURCE
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/uio.h>

#include "guest.h"

enum { kBytes = 130 << 20, kFirstPiece = 70 << 20, kStep = 4093 };

static char* marked_buffer(void) {
    char* buffer = mmap(NULL, kBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    for (long at = 0; at < kBytes; at += 1000L * kStep) buffer[at] = (char)(1 + at % 127);
    return buffer;
}

static pid_t start_reader(int ends[2], const char* sent) {
    pid_t child = fork();
    if (child != 0) {
        close(ends[0]);
        return child;
    }
    close(ends[1]);
    static char piece[1 << 20];
    long all = 0;
    int is_same = 1;
    for (long bytes = 0; (bytes = read(ends[0], piece, sizeof piece)) > 0; all += bytes)
        is_same &= all + bytes <= kBytes && !memcmp(piece, sent + all, (size_t)bytes);
    _exit(all == kBytes && is_same ? 0 : 1);
}

static void write_to_pipe(char* sent, int in_pieces) {
    int ends[2];
    pipe(ends);
    fcntl(ends[0], F_SETPIPE_SZ, 1 << 20);
    pid_t reader = start_reader(ends, sent);
    struct iovec pieces[] = {{sent, 1}, {sent + 1, kFirstPiece - 1}, {sent + kFirstPiece, kBytes - kFirstPiece}};
    TRY(in_pieces ? writev(ends[1], pieces, 3) : write(ends[1], sent, kBytes));
    close(ends[1]);
    guest_wait_for("the reader", reader);
}

static void send_to_socket(char* sent) {
    int ends[2];
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    pid_t receiver = fork();
    if (receiver == 0) {
        char* got = mmap(NULL, kFirstPiece, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        _exit(recv(ends[0], got, kFirstPiece, MSG_WAITALL) == kFirstPiece && !memcmp(got, sent, kFirstPiece) ? 0 : 1);
    }
    close(ends[0]);
    struct iovec whole = {sent, kFirstPiece};
    struct msghdr message = {.msg_iov = &whole, .msg_iovlen = 1};
    TRY(sendmsg(ends[1], &message, 0));
    close(ends[1]);
    guest_wait_for("the receiver", receiver);
}

static void send_with_a_descriptor(char* sent) {
    int ends[2];
    socketpair(AF_UNIX, SOCK_STREAM, 0, ends);
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control = {.header = {.cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    memcpy(CMSG_DATA(&control.header), &ends[1], sizeof(int));
    struct iovec part = {sent, kFirstPiece + 1};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1, .msg_control = &control};
    message.msg_controllen = sizeof control;
    pid_t receiver = fork();
    if (receiver == 0)
        _exit(recvmsg(ends[0], &message, MSG_WAITALL) == kFirstPiece + 1 && message.msg_controllen > 0 ? 0 : 1);
    TRY(write(ends[1], sent, kFirstPiece));
    part.iov_len = 1;
    TRY(sendmsg(ends[1], &message, 0));
    guest_wait_for("the receiver of a descriptor", receiver);
}

// With the heads of its vectors, this is just too long for one frame.
static void fill_a_frame_with_vectors(char* sent) {
    enum { kVectors = 63 };
    struct iovec blocks[kVectors];
    for (int i = 0; i < kVectors; ++i) blocks[i] = (struct iovec){sent + (i << 20), 1 << 20};
    int file = open("vectors", O_RDWR | O_CREAT, 0600);
    unlink("vectors");
    TRY(pwritev(file, blocks, kVectors, 0));
    TRY(preadv(file, blocks, kVectors, 0));
    close(file);
}

// The limit lies between two of the pieces into which a node divides the write.
static void write_beyond_the_size_limit(char* sent) {
    pid_t writer = fork();
    if (writer == 0) {
        int file = open("limited", O_RDWR | O_CREAT, 0600);
        unlink("limited");
        setrlimit(RLIMIT_FSIZE, &(struct rlimit){8 << 20, 8 << 20});
        TRY(write(file, sent, kFirstPiece));
        TRY(pwrite(file, sent, kFirstPiece, 4 << 20));
        _exit(0);
    }
    guest_wait_for("the limited writer", writer);
}

int main(void) {
    char* sent = marked_buffer();
    write_to_pipe(sent, 0);
    write_to_pipe(sent, 1);
    fill_a_frame_with_vectors(sent);
    write_beyond_the_size_limit(sent);
    send_to_socket(sent);
    send_with_a_descriptor(sent);
    return 0;
}
