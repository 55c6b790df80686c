// Sends one request to the caller's supervisor, and reads the answer. docs/reference/library.md has the format.
#pragma once

#pragma GCC visibility push(hidden)

// Returns the text of a successful answer, which the caller frees. Otherwise it calls omxsup_fail and returns NULL.
char* omxsup_request(const char* verb, int pid, const char* argument);

// Sets errno and the thread's message, and returns -1.
int omxsup_fail(int error, const char* message);

#pragma GCC visibility pop
