// Files of a container's own /proc, whose ids are those of its pid namespace.
#pragma once
#include <sys/stat.h>

#include "loader/dump/proc_view.h"
#include "supervisor/process/open_files/pid_view.h"

namespace omx {

// Whether the file lies on any procfs. It must not be served.
bool is_in_proc(int file, const struct stat&);

// What a file that this thread has open is about, by the supervisor's ids.
std::optional<ProcPath> subject_of(int file, HomeTid reader, const PidView& of_reader);

// Gives a stat or status text of the supervisor's /proc the ids that the reader's own text of that file has.
std::string with_ids_of(std::string_view readers_text, ProcFile, std::string text);

}  // namespace omx
