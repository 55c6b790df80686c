// The program that every process of a generated job runs. It reads lines of operations and answers with their results.
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { kSlots = 8, kThreads = 3, kMostWords = 8, kTextBytes = 96 };

// An operation gets the words after its name, padded with empty ones. It returns a number, or -1 with errno set.
typedef struct {
    const char* name;
    long (*make)(char** words);
} Operation;

// Each table ends with an empty entry.
extern const Operation file_operations[], directory_operations[], process_operations[], semaphore_operations[],
    table_operations[], usage_operations[], ballast_operations[], poll_operations[], view_operations[],
    library_operations[], stream_operations[], own_table_operations[], own_state_operations[],
    kernel_state_operations[];

// Jobs name descriptors by slots. An empty slot holds -1.
extern int slots[kSlots];
extern const char* own_program;
// Whether one thread has the process to itself, so that the numbers of new descriptors are predictable.
extern bool is_alone;
// Whether all calls go through the C library, as they must for tripwires.
extern _Atomic bool uses_only_libc;
// How many operations this thread's line has repeated. It is mixed into written data, so that each write differs.
extern _Thread_local unsigned repetition;

// Gives a text in place of the operation's number.
__attribute__((format(printf, 1, 2))) long say(const char* format, ...);
// Makes the operation that `words` name, and leaves its result in `text`.
void perform(char** words, char text[kTextBytes]);
uint32_t checksum(uint32_t sum, const void* data, size_t bytes);
long number(const char* word);
int descriptor(const char* slot);
long close_after(int fd, long result);
long read_file(int directory, const char* path);
void make_relay_pipes(void);
// Answers the lines that are sent to the process of that name. It does not return.
_Noreturn void serve_as(const char* name);
void meet_other_thread(void);
