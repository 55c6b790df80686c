#include "supervisor/process/records/program_traits.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <span>

#include <algorithm>
#include <filesystem>

#include "loader/os/elf_reader.h"
#include "loader/os/local_files.h"
#include "loader/os/process_locks.h"
#include "loader/procfs/maps.h"
#include "protocol/base/unique_fd.h"

namespace omx {
namespace {

using namespace std::string_view_literals;

std::string_view file_name_of(std::string_view path) { return path.substr(path.rfind('/') + 1); }

// The linker lets names share their ends, so only the end of one is certain.
bool names_any(int file, std::span<const std::string_view> endings) {
    return ElfReader(file).among_dynamic_names([&](std::string_view names) {
        return std::ranges::any_of(endings, [&](auto ending) { return names.contains(ending); });
    });
}

// Calls `look` with the text behind each "/proc" in a file.
void for_each_proc_path(int file, const std::function<void(std::string_view)>& look) {
    constexpr std::string_view kProc = "/proc";
    constexpr size_t kPieceBytes = 256 << 10, kOverlap = 32;
    std::string piece(kPieceBytes + kOverlap, '\0');
    for (off_t offset = 0;; offset += kPieceBytes) {
        auto size = pread(file, piece.data(), piece.size(), offset);
        if (size <= 0) return;
        std::string_view text(piece.data(), static_cast<size_t>(size));
        while (const auto* found = static_cast<char*>(memmem(text.data(), text.size(), kProc.data(), kProc.size()))) {
            if (found >= &piece[kPieceBytes]) break;
            text = {found + kProc.size(), text.end()};
            look(text.substr(0, kOverlap - kProc.size()));
        }
    }
}

ProgramTraits::Traits read_traits(int file, bool is_library) {
    constexpr std::array kUsageCalls{"getrusage\0"sv, "times\0"sv, "wait3\0"sv, "wait4\0"sv, "\0clock\0"sv};
    constexpr std::array kProcessLibraries{"libproc"sv, "libgtop"sv, "libstatgrab"sv};
    constexpr std::array kNoProcess{"/self"sv, "/thread-self"sv, "/sys"sv, "/meminfo"sv, "/cpuinfo"sv, "/mounts"sv,
                                    "/filesystems"sv, "/loadavg"sv, "/stat"sv, "/uptime"sv, "/version"sv, "/net"sv,
                                    "ess"sv, "edure"sv,
                                    // libbacktrace, which is a part of GCC's programs, names these for other systems.
                                    "/curproc"sv, "/%ld/object/"sv};
    ProgramTraits::Traits traits{names_any(file, kUsageCalls), names_any(file, kProcessLibraries)};
    if (!is_library) {
        // A static program shows none of its calls.
        traits.reads_usage |= !names_any(file, std::array{"libc."sv});
        for_each_proc_path(file, [&](std::string_view rest) {
            traits.reads_usage |= rest.starts_with("/self/stat");
            traits.reads_processes |=
                std::ranges::none_of(kNoProcess, [&](auto each) { return rest.starts_with(each); });
        });
    }
    return traits;
}

}  // namespace

bool is_interpreter(std::string_view path) {
    constexpr std::array kNames{"sh",   "dash", "bash", "zsh",  "ksh",   "fish",      "busybox", "python",
                                "pypy", "perl", "ruby", "node", "R",     "julia",     "java",    "lua",
                                "php",  "awk",  "mawk", "gawk", "tclsh", "octave-cli"};
    auto name = file_name_of(path);
    return std::ranges::count(kNames, name.substr(0, name.find_first_of("0123456789"))) > 0;
}

bool sets_up_containers(std::string_view path) {
    constexpr std::array kPathEnds{
        "/apptainer",  "/apptainer/bin/starter", "/singularity",   "/singularity/bin/starter",
        "/squashfuse", "/squashfuse_ll",         "/fuse-overlayfs"};
    return std::ranges::any_of(kPathEnds, [&](const char* end) { return path.ends_with(end); });
}

void add_program_traits(int executable, ServedProgram& program) {
    auto traits = read_traits(executable, false);
    program.reads_usage = traits.reads_usage;
    program.reads_processes = traits.reads_processes;
}

ProgramTraits::Traits ProgramTraits::traits_of(const std::string& path, bool is_library, MountView& mounts) {
    constexpr size_t kRemembered = 4096;
    struct stat about{};
    if (!stat_local_file(path, about, mounts)) return {.reads_usage = errno == kServed};
    std::tuple key(about.st_dev, about.st_ino, about.st_ctim.tv_sec, about.st_ctim.tv_nsec);
    if (auto found = known_.find(key); found != known_.end()) return found->second;
    if (known_.size() >= kRemembered) known_.clear();
    return known_[key] = read_traits(open_local_file(path, O_RDONLY, mounts).get(), is_library);
}

ProgramTraits::Traits ProgramTraits::traits_of_program(HomePid pid) {
    if (auto served = has_seen_file_servers() ? served_program_of(pid) : std::nullopt)
        return {served->reads_usage, served->reads_processes};
    MountView mounts{HomeTid(pid.value)};
    return traits_of(fmt::format("/proc/{}/exe", pid.value), false, mounts);
}

bool ProgramTraits::may_read_usage(HomePid pid, const std::string& program) {
    if (is_interpreter(program) || traits_of_program(pid).reads_usage) return true;
    MountView mounts;
    return std::ranges::any_of(maps_of(pid), [&](const MapsEntry& mapping) {
        auto name = file_name_of(mapping.path);
        bool is_library = mapping.offset == 0 && name.contains(".so") && mapping.path.starts_with('/');
        return is_library && !name.starts_with("libc.") && traits_of(mapping.path, true, mounts).reads_usage;
    });
}

bool ProgramTraits::may_read_processes(HomePid pid, const std::string& program) {
    if (is_interpreter(program)) return true;
    // It reads only the names of its ancestors there, and makes very many calls.
    if (file_name_of(program) == "git") return false;
    if (sets_up_containers(program)) return false;
    if (traits_of_program(pid).reads_processes) return true;
    auto leads_to_proc = [&](const char* link) {
        return read_link_unless_locked(HomeTid(pid.value), link).starts_with("/proc");
    };
    return read_unless_locked(HomeTid(pid.value), "cmdline").contains("/proc") || leads_to_proc("cwd") ||
           leads_to_proc("fd/0");
}

}  // namespace omx
