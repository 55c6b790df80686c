// Operations that pass much data in one call, or many records through a FIFO. The comment above each gives its words.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "actor.h"

// Long data are mostly zeroes, which keeps checkpoints small. The distance of the other bytes is a prime.
enum { kMarkDistance = 50021, kPieceBytes = 256 << 10 };
enum { kEndMark = -1, kRecordPauseUs = 200, kRestartPauseUs = 3000 };

// pipe|socket READING_SLOT WRITING_SLOT
static long do_channel(char** w) {
    int ends[2];
    if ((w[0][0] == 'p' ? pipe(ends) : socketpair(AF_UNIX, SOCK_STREAM, 0, ends)) < 0) return -1;
    for (int i = 0; i < 2; i++) slots[number(w[1 + i]) % kSlots] = ends[i];
    return 0;
}

static long write_by(const char* call, int fd, char* data, long bytes) {
    struct iovec parts[] = {{data, bytes / 3}, {data + bytes / 3, bytes - bytes / 3}};
    if (!strcmp(call, "writev")) return writev(fd, parts, 2);
    if (!strcmp(call, "send")) return send(fd, data, bytes, 0);
    return write(fd, data, bytes);
}

// SLOT write|writev|send BYTES. It gives the result of one call. It writes any rest too, so that the reader ends.
static long do_flood(char** w) {
    long bytes = number(w[2]);
    char* data = calloc(bytes, 1);
    for (long at = 0; at < bytes; at += kMarkDistance) data[at] = (char)(1 + at % 100);
    long first = write_by(w[1], descriptor(w[0]), data, bytes);
    for (long done = first, last = first; last > 0 && done < bytes; done += last)
        last = write(descriptor(w[0]), data + done, bytes - done);
    free(data);
    return first;
}

static long read_by(const char* call, int fd, char* data, long bytes) {
    if (!strcmp(call, "recv")) return recv(fd, data, bytes, MSG_WAITALL);
    if (!strcmp(call, "pieces")) return read(fd, data, bytes < kPieceBytes ? bytes : kPieceBytes);
    return read(fd, data, bytes);
}

// SLOT read|recv|pieces BYTES. It reads them all. Unless it reads pieces, it also tells how many calls that has taken.
static long do_drain(char** w) {
    bool is_whole = strcmp(w[1], "pieces") != 0;
    long bytes = number(w[2]), done = 0, last = 0, calls = 0;
    char* data = malloc(is_whole ? bytes : kPieceBytes);
    uint32_t sum = 0;
    for (; done < bytes && (last = read_by(w[1], descriptor(w[0]), data, bytes - done)) > 0; done += last) {
        sum = checksum(sum, data, last);
        calls += is_whole;
    }
    free(data);
    return last < 0 ? -1 : say("%ld bytes %08x in %ld calls", done, sum, calls);
}

// The pauses spread the records over several lives of the reader.
static long offer(int fd, int record) {
    usleep(kRecordPauseUs);
    return write(fd, &record, sizeof record);
}

// PATH COUNT. It repeats a record that meets no reader. It stays until the reader has removed the FIFO, because the
// last close would drop what is unread.
static long do_send_records(char** w) {
    signal(SIGPIPE, SIG_IGN);
    mkfifo(w[0], 0600);
    int fd = open(w[0], O_WRONLY);
    if (fd < 0) return -1;
    for (int record = 0; record < number(w[1]);) {
        if (offer(fd, record) > 0)
            record++;
        else if (errno != EPIPE)
            return close_after(fd, -1);
    }
    while (access(w[0], F_OK) == 0) offer(fd, kEndMark);
    return close_after(fd, 0);
}

// PATH COUNT. It reads all records, and closes the FIFO for a while after each run of so many.
static long do_collect_records(char** w) {
    uint32_t sum = 0;
    long count = 0;
    mkfifo(w[0], 0600);
    for (int record = 0; record != kEndMark; usleep(kRestartPauseUs)) {
        int fd = open(w[0], O_RDONLY);
        for (long left = number(w[1]); left > 0; left--) {
            if (read(fd, &record, sizeof record) != sizeof record) return close_after(fd, -1);
            if (record == kEndMark) break;
            sum = checksum(sum, &record, sizeof record);
            count++;
        }
        close(fd);
    }
    say("%ld records %08x", count, sum);
    return unlink(w[0]);
}

const Operation stream_operations[] = {{"channel", do_channel},
                                       {"flood", do_flood},
                                       {"drain", do_drain},
                                       {"send-records", do_send_records},
                                       {"collect-records", do_collect_records},
                                       {nullptr, nullptr}};
