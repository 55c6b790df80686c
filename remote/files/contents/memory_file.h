// A memfd that stands for one of home's files.
#pragma once
#include <fcntl.h>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

struct MemoryFile {
    static constexpr int kSeals = F_SEAL_WRITE | F_SEAL_SHRINK | F_SEAL_GROW;

    UniqueFd writer;
    // A guest cannot make a shared mapping through this one writable. Kernels before 6.7 also refuse read-only shared
    // mappings of a sealed file through the writer.
    UniqueFd reader;

    // It holds so many zeroes.
    static Result<MemoryFile> make(const char* name, uint64_t bytes);
    // Afterwards nobody can change it.
    [[nodiscard]] Status seal() const;
};

}  // namespace omx
