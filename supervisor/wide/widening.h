// Changes the start of one program, so that it counts the cluster's CPUs or may pin itself to them. Where a change
// could make the program fail, it is left out.
#pragma once
#include "supervisor/wide/initial_stack.h"
#include "supervisor/wide/library_file.h"
#include "supervisor/wide/memory_files.h"
#include "supervisor/wide/pool_commands.h"

namespace omx {

class Widening {
public:
    // Without a `library`, the process gets a copy in memory.
    Widening(HomePid pid, InitialStack& stack, LibraryFile* library, MemoryFiles& files)
        : pid_(pid), stack_(stack), library_(library), files_(files) {}

    void answer(CpuQuery, unsigned cpus);
    // `audience` is as in loader/wide/wide.h.
    void preload(unsigned audience, unsigned cpus);

private:
    void set_default(std::string_view variable, std::string_view value);
    void answer_julia(unsigned cpus);
    void replace_cpuinfo(unsigned cpus);

    HomePid pid_;
    InitialStack& stack_;
    LibraryFile* library_;
    MemoryFiles& files_;
};

// Whether a new program can use a library or another file of ours.
bool may_get_files(HomePid);

}  // namespace omx
