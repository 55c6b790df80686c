#define _GNU_SOURCE
#include "request.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "omxsup.h"

enum { kLibraryFrame = 70, kMaxAnswerBytes = 4 << 20, kTries = 8, kFirstPauseUs = 1000 };
// A guest sees no tracer in /proc. Its supervisor answers getsid of this impossible pid with its own.
enum { kAsksForSupervisor = -0x4f4d58 };

struct frame {
    uint32_t length;
    uint16_t type, seen;
    uint64_t id;
    char text[512];
};

static _Thread_local char last_message[512];

const char* omxsup_error(void) { return last_message; }

int omxsup_fail(int error, const char* message) {
    snprintf(last_message, sizeof last_message, "%s", message);
    errno = error;
    return -1;
}

// Up to its end, and closes it. NULL if there was nothing. A handler's signal must not cut an answer short.
static char* read_all(int fd) {
    char *text = nullptr, piece[4096];
    size_t size = 0;
    for (ssize_t got; fd >= 0 && (got = TEMP_FAILURE_RETRY(read(fd, piece, sizeof piece))) > 0;) {
        char* longer = size < kMaxAnswerBytes ? realloc(text, size + (size_t)got + 1) : NULL;
        if (!longer) break;
        text = longer;
        memcpy(text + size, piece, (size_t)got);
        text[size += (size_t)got] = '\0';
    }
    if (fd >= 0) close(fd);
    return text;
}

static long status_field(long pid, const char* label) {
    char path[64];
    snprintf(path, sizeof path, "/proc/%ld/status", pid);
    char* status = read_all(open(path, O_RDONLY | O_CLOEXEC));
    const char* field = status ? strstr(status, label) : nullptr;
    long number = field ? strtol(field + strlen(label), nullptr, 10) : 0;
    free(status);
    return number;
}

// Anybody can bind an abstract name, so the kernel has to say whose it is. A supervisor answers only its own processes.
static char* ask_at(const char* name, size_t length, long supervisor, const struct frame* frame) {
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    struct ucred peer;
    socklen_t size = sizeof peer;
    size_t bytes = offsetof(struct frame, text) + frame->length;
    int fd = length < sizeof to.sun_path ? socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0) : -1;
    if (fd < 0) return nullptr;
    memcpy(to.sun_path + 1, name, length);
    if (connect(fd, (struct sockaddr*)&to, offsetof(struct sockaddr_un, sun_path) + 1 + length) == 0 &&
        getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 && peer.pid == supervisor &&
        (peer.uid == geteuid() || peer.uid == 0) && fcntl(fd, F_SETFL, 0) == 0 &&
        TEMP_FAILURE_RETRY(send(fd, frame, bytes, MSG_NOSIGNAL)) == (ssize_t)bytes)
        return read_all(fd);
    close(fd);
    return nullptr;
}

struct socket_name {
    const char* text;
    size_t length;
    long supervisor;
};

// Steps to the next of omxsup's names in the text of /proc/net/unix (supervisor/links/control/control_socket.h).
static int next_name(struct socket_name* name) {
    static const char kPrefix[] = " @omxsup/";
    char* end = strstr(name->text, kPrefix);
    if (!end) return 0;
    name->text = end + 2;
    name->length = strcspn(name->text, "\n");
    name->supervisor = strtol(end + strlen(kPrefix), nullptr, 10);
    return 1;
}

static char* ask_supervisor(const char* sockets, long supervisor, const struct frame* frame) {
    char* answer = nullptr;
    for (struct socket_name name = {.text = sockets}; !answer && next_name(&name);)
        if (name.supervisor == supervisor) answer = ask_at(name.text, name.length, supervisor, frame);
    return answer;
}

static char* ask_own_supervisor(const char* sockets, const struct frame* frame) {
    long tracer = getsid(kAsksForSupervisor);
    return ask_supervisor(sockets, tracer > 0 ? tracer : status_field(getpid(), "\nTracerPid:"), frame);
}

// Between two supervisors a process has none for some milliseconds, and nothing tells it when that is over.
// A process that is in no job waits for that only once.
static char* ask_patiently(const struct frame* frame) {
    static atomic_int tries = kTries;
    char* answer = nullptr;
    for (int attempt = 0; attempt < tries && !answer; attempt++) {
        if (attempt > 0) usleep(kFirstPauseUs << attempt);
        char* sockets = read_all(open("/proc/net/unix", O_RDONLY | O_CLOEXEC));
        if (sockets) answer = ask_own_supervisor(sockets, frame);
        free(sockets);
    }
    tries = answer ? kTries : 1;
    return answer;
}

char* omxsup_request(const char* verb, int pid, const char* argument) {
    struct frame frame = {.type = kLibraryFrame};
    frame.length = (uint32_t)snprintf(frame.text, sizeof frame.text, "%s %d %s", verb, pid, argument);
    if (frame.length >= sizeof frame.text) return omxsup_fail(EINVAL, "the name of the place is too long"), NULL;
    char *answer = ask_patiently(&frame), *text = nullptr;
    if (!answer)
        return omxsup_fail(
                   ENOTCONN,
                   "this process is in no job of omxsup: start it with `omxsup run` in a cluster, or with --on"),
               NULL;
    int error = (int)strtol(answer, &text, 10);
    text += *text == ' ';
    if (!error) return memmove(answer, text, strlen(text) + 1);
    omxsup_fail(error, text);
    free(answer);
    return nullptr;
}
