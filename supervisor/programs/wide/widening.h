// Changes the start of one program, so that it counts the cluster's CPUs or may pin itself to them. Where a change
// could make the program fail, it is left out.
#pragma once
#include "supervisor/programs/wide/exec_additions.h"
#include "supervisor/programs/wide/initial_stack.h"
#include "supervisor/programs/wide/library_file.h"
#include "supervisor/programs/wide/pool_commands.h"

namespace omx {

class Widening {
public:
    // Without a `library`, the process gets a copy in memory.
    Widening(HomePid pid, InitialStack& stack, LibraryFile* library, ExecAdditions& additions, unsigned pinnable_cpus)
        : pid_(pid), stack_(stack), library_(library), additions_(additions), pinnable_cpus_(pinnable_cpus) {}

    void answer(CpuQuery, unsigned cpus);
    // `audience` is as in loader/wide/wide.h.
    void preload(unsigned audience, unsigned cpus);

private:
    [[nodiscard]] bool may_get_files() const;
    void set_default(std::string_view variable, std::string_view value);
    void answer_julia(unsigned cpus);
    void replace_cpuinfo(unsigned cpus);

    HomePid pid_;
    InitialStack& stack_;
    LibraryFile* library_;
    ExecAdditions& additions_;
    unsigned pinnable_cpus_;
};

bool may_get_glibc_library(HomePid);

}  // namespace omx
