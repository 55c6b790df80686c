// The manifest of a save file: all of a job but the contents of pages (docs/internals/saving.md). The order of fields
// is the stored format. Ids are those that the processes see.
#pragma once
#include <sys/resource.h>
#include <sys/time.h>
#include <termios.h>

#include "loader/image/image.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/saving/file/saved_notes.h"

namespace omx {

// What a thread has besides its ThreadState.
struct SavedThread {
    std::array<char, 16> name{};
    int32_t death_signal = 0, io_priority = 0;
    uint64_t timer_slack_ns = 0;
    bool has_no_new_privileges = false;
    CpuTimeUsed cpu;
};

// Of timer_create.
struct SavedTimer {
    int32_t id = 0, clock = 0, notify = 0, signal = 0;
    uint64_t value = 0;
    pid_t thread = 0;
    itimerspec setting{};
};

struct SavedProcess {
    static constexpr size_t kLimits = 16;

    pid_t pid = 0, parent = 0, group = 0, session = 0;
    pid_t home_pid = 0;    // As commands saw it,
    uint64_t started = 0;  // and its start in ticks since the boot.
    int32_t exit_signal = 0;
    bool is_zombie = false;  // Then nothing but its wait status follows.
    int32_t wait_status = 0;

    Bytes image;  // The handle of each of its files is the index of an object.
    std::vector<SavedThread> threads;
    std::vector<SavedTimer> timers;
    std::array<itimerval, 3> interval_timers{};
    std::array<rlimit, kLimits> limits{};
    RawText directory, program;
    uint32_t umask = 0, huge_page_flags = 0;
    uint64_t permitted_registers = 0;
    uint8_t queue_standing = 0;
    bool is_stopped = false, is_subreaper = false, is_dumpable = true;
    CpuTimeUsed cpu;
    std::vector<SavedDescriptor> descriptors;
    PageRuns pages;
    OMX_FIELDS(pid, parent, group, session, home_pid, started, exit_signal, is_zombie, wait_status, image, threads,
               timers, interval_timers, limits, directory, program, umask, huge_page_flags, permitted_registers,
               queue_standing, is_stopped, is_subreaper, is_dumpable, cpu, descriptors, pages)
};

// What `omxsup run` was told about the job.
struct SavedOptions {
    bool is_wide = false, is_locked = false;
    uint8_t recover = 0;
    uint64_t task_memory_bytes = 0;
    std::vector<std::string> nodes;
    bool saves_itself = false, saves_secrets = false;
    uint32_t save_every_s = 0;
};

struct SavedMachine {
    std::string name, boot_id, kernel, release;
    CpuFeatures cpu{};
    uint32_t cpus = 0;
    int64_t realtime_ns = 0, monotonic_ns = 0, raw_ns = 0, boottime_ns = 0;  // As the job saw them.
};

struct SavedJob {
    std::string id, name, command;
    pid_t root = 0;           // The process whose status is the job's. It is the first. 0: it had ended.
    pid_t outer_session = 0;  // The session that becomes that of `omxsup restore`.
    pid_t foreground = 0;     // The process group that had the terminal, if it is the job's.
    std::array<tcflag_t, 4> terminal_modes{};
    std::array<cc_t, NCCS> terminal_keys{};
    SavedOptions options;
    SavedMachine machine;
    std::vector<SavedObject> objects;
    std::vector<SavedOpenFile> files;
    std::vector<SavedProcess> processes;  // Parents come before their children.
    std::vector<PageDigest> digests;      // By slot. An unused slot has zeroes.
    OMX_FIELDS(id, name, command, root, outer_session, foreground, terminal_modes, terminal_keys, options, machine,
               objects, files, processes, digests)

    SavedNotes notes;  // They follow the fields since version 2.

    [[nodiscard]] Bytes encode() const;
    // Checks every index and size, so that its users need not.
    static Result<SavedJob> decode(View, uint32_t version);
};

// This machine now, with the clocks of a job whose time namespace is so far ahead.
SavedMachine describe_machine(int64_t monotonic_ahead_ns = 0, int64_t boottime_ahead_ns = 0);
// Of the time namespace of /proc/PROCESS, in nanoseconds: for CLOCK_MONOTONIC and for CLOCK_BOOTTIME.
std::array<int64_t, 2> clock_offsets_of(const std::string& process);
uint64_t bytes_in(const PageRuns&);
// In local time.
std::string time_of_save(const SavedJob&);

}  // namespace omx
