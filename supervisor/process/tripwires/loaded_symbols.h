// Finds the functions of a library in a process's memory. Its file may have been replaced since it was loaded.
#pragma once
#include <string_view>

#include "remote/process/records/guest_process_memory.h"

namespace omx {

class LoadedSymbols {
public:
    LoadedSymbols(ProcessMemory&, uint64_t base);
    [[nodiscard]] std::optional<uint64_t> function(std::string_view name) const;

private:
    void read_dynamic_section(uint64_t at);

    ProcessMemory& memory_;
    uint64_t base_, hashes_ = 0, symbols_ = 0, names_ = 0;
};

}  // namespace omx
