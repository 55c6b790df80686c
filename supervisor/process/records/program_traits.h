// Tells from a program's files whether it can ask for figures that home's kernel lacks. Only such a program is watched
// (docs/internals/tripwires.md). It owns what it has read of each file.
#pragma once
#include <map>
#include <string>

#include "loader/os/mount_kinds.h"
#include "protocol/base/types.h"
#include "supervisor/process/records/served_programs.h"

namespace omx {

// What it does depends on a script.
bool is_interpreter(std::string_view path);
// Apptainer, or a FUSE server for an image. They only work with home's kernel.
bool sets_up_containers(std::string_view path);

// For a file thread.
void add_program_traits(int executable, ServedProgram&);

class ProgramTraits {
public:
    // Whether it may ask what it or its children have used.
    bool may_read_usage(HomePid, const std::string& program);
    // Whether it may read the files of /proc about other processes.
    bool may_read_processes(HomePid, const std::string& program);

    struct Traits {
        bool reads_usage = false, reads_processes = false;
    };

private:
    Traits traits_of_program(HomePid);
    Traits traits_of(const std::string& path, bool is_library, MountView&);

    std::map<std::tuple<uint64_t, uint64_t, int64_t, int64_t>, Traits> known_;  // By device, inode and ctime.
};

}  // namespace omx
