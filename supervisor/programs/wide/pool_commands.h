// Knows the commands that size a pool of processes, and how each of them counts CPUs.
#pragma once
#include <optional>
#include <span>

#include "policy/rules/program_rules.h"

namespace omx {

using CommandWords = std::span<const std::string>;

enum class CpuQuery : uint8_t {
    none,
    c_library,
    printed_count,  // It asks the C library for another program.
    pytest,         // It asks the C library, but pytest-xdist counts the cores in /sys.
    grep_cpuinfo,
    cat_cpuinfo,
    gnu_parallel,
    julia,
};

// A program is known by its file's name, or by the name under which it was executed.
CpuQuery cpu_query_of(const ProgramName&, CommandWords);

inline bool only_reports_count(CpuQuery query) {
    return query == CpuQuery::printed_count || query == CpuQuery::grep_cpuinfo || query == CpuQuery::cat_cpuinfo;
}

// The index of the word that ends with the `auto` of Julia's `-p auto`.
std::optional<size_t> julias_automatic_workers(CommandWords);

// The text of /proc/cpuinfo, with copies of its first processor added until there are so many.
std::string widened_cpuinfo(std::string_view real, unsigned cpus);

inline std::string_view file_name_of(std::string_view path) { return path.substr(path.rfind('/') + 1); }

}  // namespace omx
