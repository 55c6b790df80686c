// What the file threads have read in the served programs of a job. A local program is read where a question arises,
// but the loop cannot wait for a served one. So that is read at its exec, before the process goes on.
#pragma once
#include <optional>
#include <vector>

#include "protocol/base/types.h"

namespace omx {

// A sanitizer runtime that keeps its program at home.
enum class SanitizerKind {
    none,
    leak_checker,  // LeakSanitizer and AddressSanitizer refuse to work while their process is traced.
    wide_shadow,   // ThreadSanitizer and MemorySanitizer map the addresses that a deputy needs.
};

// The defaults are what must be assumed of a program that has not been read.
struct ServedProgram {
    bool is_read = false;
    bool reads_usage = true, reads_processes = true;
    bool uses_libuv = false, holds_libuv = false;
    bool sets_affinity = false;
    std::vector<uint64_t> pinning_calls;
    bool is_plain_mpich = false;
    bool has_capabilities = false, is_on_nosuid_mount = false;
    SanitizerKind sanitizer = SanitizerKind::none;
};

// Nothing if the program of this process is local.
std::optional<ServedProgram> served_program_of(HomePid);
void remember_served_program(HomePid, const ServedProgram&);

}  // namespace omx
