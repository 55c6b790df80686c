// What version 2 adds to the manifest of a save file (docs/internals/saving.md#the-file). The order of fields is the
// stored format.
#pragma once
#include "supervisor/saving/file/saved_files.h"

namespace omx {

// It goes on at the lowest pid if `last` is below `first`.
struct PidRange {
    pid_t first = 0, last = 0;
};

// It outlasts restores.
struct JobPast {
    int64_t began_ns = 0;  // Unix time.
    std::vector<PidRange> pids;
};

struct SearchedDirectory {
    RawText path;
    uint64_t inode = 0;
    bool is_temporary = false;
};

// A file, directory or symbolic link that has changed between the job's start and the save.
struct NotedFile {
    RawText path;
    uint32_t type = 0;  // As in st_mode.
    uint64_t bytes = 0;
    int64_t mtime_ns = 0;
    PageDigest digest{};  // Zeroes if it has not been read.
};

struct FileSearch {
    std::vector<SearchedDirectory> directories;
    std::vector<NotedFile> files;
    bool is_complete = true;
};

// A process outside the job had this output open for writing.
struct SharedOutput {
    uint32_t object = 0;
    bool has_other_writer = false;  // Otherwise they only wait, as the script does that has started the job.
};

struct SavedNotes {
    JobPast past;
    FileSearch search;
    std::vector<SharedOutput> shared_outputs;
    RawText last_line;  // What omxsup has written to the job's stderr after this save.
    RawText own_file;   // Of --save-to.
};

}  // namespace omx
