#include "omxsup.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "request.h"

static int order(const char* verb, pid_t pid, const char* argument) {
    char* answer = omxsup_request(verb, pid, argument);
    if (!answer) return -1;
    free(answer);
    return 0;
}

static const char* next_field(char** line) { return *line ? strsep(line, "\t") : ""; }

// Whole numbers, since the program's locale may have another decimal point.
static uint64_t next_number(char** line) { return strtoull(next_field(line), nullptr, 10); }

static void read_node(char* line, struct omxsup_node* node) {
    memset(node, 0, sizeof *node);
    snprintf(node->name, sizeof node->name, "%s", next_field(&line));
    snprintf(node->address, sizeof node->address, "%s", next_field(&line));
    node->is_home = (int32_t)next_number(&line);
    node->is_usable = (int32_t)next_number(&line);
    node->cpus = (int32_t)next_number(&line);
    node->guests = (int32_t)next_number(&line);
    node->load = (double)next_number(&line) / 1000;
    node->speed = (double)next_number(&line) / 1000;
    node->free_bytes = next_number(&line);
}

int omxsup_where(pid_t pid, char* place, size_t size) {
    if (!place) return omxsup_fail(EINVAL, "the buffer is NULL");
    char* answer = omxsup_request("where", pid, "");
    if (!answer) return -1;
    size_t length = (size_t)snprintf(place, size, "%s", answer);
    free(answer);
    return length < size ? 0 : omxsup_fail(ERANGE, "the buffer is too small: give it OMXSUP_NAME_SIZE bytes");
}

int omxsup_nodes(struct omxsup_node* nodes, size_t capacity) {
    if (!nodes && capacity > 0) return omxsup_fail(EINVAL, "the array is NULL");
    char* answer = omxsup_request("nodes", 0, "");
    if (!answer) return -1;
    size_t count = 0;
    for (char *rest = answer, *line; (line = strsep(&rest, "\n")) && *line; count++)
        if (count < capacity) read_node(line, &nodes[count]);
    free(answer);
    return (int)count;
}

int omxsup_migrate(pid_t pid, const char* place) {
    return place ? order("migrate", pid, place) : omxsup_fail(EINVAL, "the place is NULL");
}

int omxsup_lock(pid_t pid) { return order("steer", pid, "lock"); }

int omxsup_unlock(pid_t pid) { return order("steer", pid, "unlock"); }

int omxsup_hint(pid_t pid, enum omxsup_use use) {
    static const char* const kWords[] = {"none", "cpu", "io"};
    if ((unsigned)use > OMXSUP_IO_BOUND) return omxsup_fail(EINVAL, "there is no such hint");
    return order("steer", pid, kWords[use]);
}

int omxsup_expect_memory(pid_t pid, uint64_t bytes) {
    char text[32];
    snprintf(text, sizeof text, "memory %" PRIu64, bytes);
    return order("steer", pid, text);
}
