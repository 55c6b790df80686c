// Operations that poll without waiting. The comment above each gives its words.
#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>

#include "actor.h"

// SLOT PATH. It opens a named pipe for both directions, and makes it if it is missing.
static long do_fifo(char** w) {
    mkfifo(w[1], 0600);
    return (slots[number(w[0])] = open(w[1], O_RDWR | O_NONBLOCK)) < 0 ? -1 : 0;
}

// SLOT COUNT. It gives how many of so many polls have found the descriptor readable.
static long do_spin(char** w) {
    static _Thread_local struct pollfd entry;
    long found = 0;
    for (long left = number(w[1]); left > 0; left--) {
        entry = (struct pollfd){.fd = descriptor(w[0]), .events = POLLIN};
        found += poll(&entry, 1, 0) > 0;
    }
    return found;
}

const Operation poll_operations[] = {{"fifo", do_fifo}, {"spin", do_spin}, {nullptr, nullptr}};
