#include "supervisor/programs/wide/widening.h"

#include <elf.h>
#include <fmt/ranges.h>

#include "loader/blobs.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/mount_kinds.h"
#include "loader/wide/wide.h"

namespace omx {
namespace {

enum class DynamicLibc : uint8_t { unknown, glibc, musl };

DynamicLibc dynamic_libc_of(HomePid pid) {
    for (const auto& mapping : maps_of(pid)) {
        auto name = file_name_of(mapping.path);
        if (name.starts_with("ld-linux-x86-64") || name.starts_with("ld-2.")) return DynamicLibc::glibc;
        if (name.starts_with("ld-musl-") || (name == "libc.so" && mapping.path.contains("musl")))
            return DynamicLibc::musl;
    }
    return DynamicLibc::unknown;
}

// A profile of AppArmor or SELinux may deny it any file of ours.
bool has_our_security_label(HomePid pid) {
    auto label = read_proc_file(fmt::format("/proc/{}/attr/current", pid.value));
    return label.contains("unconfined") || label == read_proc_file("/proc/self/attr/current");
}

bool writes_to_pipe(HomePid pid) {
    struct stat output{};
    return cached_stat(fmt::format("/proc/{}/fd/1", pid.value), output) && S_ISFIFO(output.st_mode);
}

}  // namespace

bool may_get_glibc_library(HomePid pid) {
    return dynamic_libc_of(pid) == DynamicLibc::glibc && has_our_security_label(pid);
}

bool Widening::may_get_files() const {
    const auto libc = dynamic_libc_of(pid_);
    // musl heeds only the first LD_PRELOAD, and its loader as a command is ldd.
    const bool suits_musl = libc == DynamicLibc::musl && !stack_.variable("LD_PRELOAD") && stack_.auxiliary(AT_BASE);
    return (libc == DynamicLibc::glibc || suits_musl) && has_our_security_label(pid_);
}

void Widening::answer(CpuQuery query, unsigned cpus) {
    switch (query) {
        case CpuQuery::none:  // Only a rule has named it.
            preload(OMX_WIDE_ALL_BUT_THREAD_POOLS, cpus);
            break;
        case CpuQuery::pytest:
            set_default("PYTEST_XDIST_AUTO_NUM_WORKERS", std::to_string(cpus));
            [[fallthrough]];
        case CpuQuery::c_library:
        case CpuQuery::printed_count:
            preload(OMX_WIDE_PROGRAM, cpus);
            break;
        case CpuQuery::cat_cpuinfo:
            // On a terminal or in a file, the text is meant to describe this machine.
            if (writes_to_pipe(pid_)) replace_cpuinfo(cpus);
            break;
        case CpuQuery::grep_cpuinfo:
            replace_cpuinfo(cpus);
            break;
        case CpuQuery::gnu_parallel:
            if (stack_.variable("PARALLEL_LSCPU")) break;
            set_default("PARALLEL_CPUINFO",
                        fmt::format("{}", fmt::join(std::vector<std::string_view>(cpus, "processor:0"), "\n")));
            break;
        case CpuQuery::julia:
            answer_julia(cpus);
            break;
    }
}

void Widening::set_default(std::string_view variable, std::string_view value) {
    if (!stack_.variable(variable)) stack_.set_variable(variable, value);
}

// One function of Julia's runtime sizes both its workers and its threads, so that must keep the real answer.
void Widening::answer_julia(unsigned cpus) {
    preload(OMX_WIDE_NO_CODE, cpus);
    auto count = std::to_string(cpus);
    set_default("JULIA_CPU_THREADS", count);
    auto words = stack_.arguments();
    auto index = julias_automatic_workers(words);
    if (index && stack_.variable("JULIA_CPU_THREADS") == count)
        stack_.set_argument(*index, words[*index].substr(0, words[*index].rfind("auto")) + count);
}

void Widening::replace_cpuinfo(unsigned cpus) {
    if (!may_get_files()) return;
    if (auto file = additions_.give_file(widened_cpuinfo(read_proc_file("/proc/cpuinfo"), cpus)))
        stack_.set_argument(stack_.arguments().size() - 1, file->path);
}

void Widening::preload(unsigned audience, unsigned cpus) {
    if (!may_get_files() || stack_.variable("LD_TRACE_LOADED_OBJECTS")) return;
    auto path = library_ ? library_->path_for(pid_) : std::nullopt;
    auto file = path ? ExecAdditions::File{.path = *path} : additions_.give_file(as_chars(wide_library()));
    if (!file) return;
    auto others = stack_.variable("LD_PRELOAD");
    stack_.append_variable("LD_PRELOAD", others ? fmt::format("{}:{}", *others, file->path) : file->path);
    stack_.append_variable(OMX_WIDE_VARIABLE,
                           fmt::format("{},{},{},{}", cpus, pinnable_cpus_, audience, file->descriptor));
}

}  // namespace omx
