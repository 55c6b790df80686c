#include "loader/os/elf_reader.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/task_status.h"
#include "protocol/base/descriptor_io.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/process/records/new_program.h"
#include "supervisor/process/records/program_traits.h"

#include <fcntl.h>
#include <linux/capability.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>

#include "policy/programs.h"

namespace omx {

namespace {

// ---- leak checkers ----

// The runtime as a library, or its hooks and entry points, which show where it is linked in, stripped or not. A compiler has
// a megabyte of names: one search, for what all signs have in common, is done with it in a fraction of a millisecond.
SanitizerKind sanitizer_named(std::string_view names) {
    constexpr std::string_view leaks[] = {"libasan.so", "liblsan.so", "libclang_rt.asan", "__lsan_init", "__asan_init",
                                          "__lsan_is_turned_off"};
    constexpr std::string_view shadow[] = {"libtsan.so", "libclang_rt.tsan", "__tsan_init", "__msan_init", "__dfsan_init"};
    constexpr std::string_view common = "san";
    constexpr size_t before = 13, most = 40;         // of it in a sign; of both
    // GCC's static ThreadSanitizer exports no name of its own, but no other runtime intercepts this function of libc.
    constexpr std::string_view intercepted = "__res_iclose";
    if (memmem(names.data(), names.size(), intercepted.data(), intercepted.size())) return SanitizerKind::wide_shadow;
    auto kind = SanitizerKind::none;
    for (size_t at = 0; at < names.size(); at++) {
        auto found = static_cast<const char*>(memmem(names.data() + at, names.size() - at, common.data(), common.size()));
        if (!found) break;
        at = static_cast<size_t>(found - names.data());
        auto around = names.substr(at - std::min(at, before), most);
        auto is_there = [&](auto sign) { return around.find(sign) != around.npos; };
        if (std::ranges::any_of(shadow, is_there)) return SanitizerKind::wide_shadow;
        if (std::ranges::any_of(leaks, is_there) || is_there("__sanitizer_malloc_hook")) kind = SanitizerKind::leak_checker;
    }
    return kind;
}

Judgement judge_sanitizer(SanitizerKind kind) {
    if (kind == SanitizerKind::leak_checker) return {Hold::let_go, "it looks for leaks, which no traced process can"};
    if (kind == SanitizerKind::none) return {};
    return {Hold::keep, "its sanitizer maps the addresses that its deputy needs, so it could never come home"};
}

// ---- privileges ----

bool has_capabilities(int executable) { return fgetxattr(executable, "security.capability", nullptr, 0) > 0; }

bool is_on_nosuid_mount(int executable) {
    struct statvfs mount;
    return fstatvfs(executable, &mount) != 0 || (mount.f_flag & ST_NOSUID);
}

// Would the kernel have given this process another user, group or capabilities, were it not traced? A wrong yes costs
// only that the process stays at home.
std::string raised_by(int executable, HomePid pid, const std::optional<ServedProgram>& served) {
    constexpr mode_t setgid = S_ISGID | S_IXGRP;  // without the second it means something else
    struct stat file;
    if (!cached_stat(executable, file)) return "";
    bool capable = served ? served->has_capabilities : has_capabilities(executable);
    if (!(file.st_mode & S_ISUID) && (file.st_mode & setgid) != setgid && !capable) return "";      // as nearly all
    if (served ? served->is_on_nosuid_mount : is_on_nosuid_mount(executable)) return "";
    TaskStatus status(pid);
    if (status.number("NoNewPrivs") == 1) return "";
    if ((file.st_mode & S_ISUID) && file.st_uid != status.number("Uid")) return "setuid";
    if ((file.st_mode & setgid) == setgid && file.st_gid != status.number("Gid")) return "setgid";
    return capable ? "file capabilities" : "";
}

// Why no program of this process can leave; empty: nothing is in the way. A guest asks its node for the
// time, and the deputy's own calls must not meet a filter that was made for another program.
std::string bound_to_home(HomePid pid) {
    auto clocks_of = [](HomePid of) {
        struct stat facts;
        return stat(fmt::format("/proc/{}/ns/time", of.value).c_str(), &facts) == 0 ? facts.st_ino : 0;
    };
    static const auto ours = job_clocks().time_namespace ? job_clocks().time_namespace : clocks_of(HomePid(getpid()));
    if (auto its = clocks_of(pid); its && ours && its != ours) return "it is in a time namespace of its own";
    if (TaskStatus(pid).has_filter_of_its_own()) return "it has a filter for its system calls";
    return {};
}

}  // namespace

SanitizerKind sanitizer_of(int executable) {
    auto kind = SanitizerKind::none;
    ElfReader(executable).among_dynamic_names([&](std::string_view names) {
        kind = std::max(kind, sanitizer_named(names));
        return kind == SanitizerKind::wide_shadow;
    });
    return kind;
}

bool sets_affinity(int executable) {
    constexpr std::string_view kInEachName = "_setaffinity";
    return ElfReader(executable).among_dynamic_names([&](std::string_view names) {
        return memmem(names.data(), names.size(), kInEachName.data(), kInEachName.size()) != nullptr;
    });
}

void add_privileges_and_sanitizer(int executable, ServedProgram& program) {
    program.has_capabilities = has_capabilities(executable);
    program.is_on_nosuid_mount = is_on_nosuid_mount(executable);
    program.sanitizer = sanitizer_of(executable);
}

// With a zero byte before each.
static std::string strings_in(HomePid pid, AddressRange range) {
    constexpr uint64_t most = 8 << 20;                      // the kernel takes no more
    std::string text(1 + std::min(range.end - std::min(range.start, range.end), most), '\0');
    ProcessMemory memory{HomeTid(pid.value)};
    memory.read(GuestAddr(range.start), std::as_writable_bytes(std::span(text)).subspan(1));
    return text;
}

Judgement judge_arguments(HomePid pid, AddressRange arguments) {
    auto text = strings_in(pid, arguments);
    for (std::string_view word : {"-march=native", "-mcpu=native", "target-cpu=native", "-xHost", "-xhost"})
        if (text.contains(std::string(word) + '\0'))
            return {Hold::keep, fmt::format("it builds for the CPU that it runs on ({})", word)};
    return {};
}

// Such a library may also come from outside the file.
static SanitizerKind preloaded_sanitizer(HomePid pid) { return sanitizer_named(variable_of(pid, "LD_PRELOAD")); }

std::string program_of(HomePid pid) {
    char path[4096];
    auto n = readlink(fmt::format("/proc/{}/exe", pid.value).c_str(), path, sizeof path);
    if (n > 0) return {path, static_cast<size_t>(n)};
    return first_line(fmt::format("/proc/{}/comm", pid.value));
}

Judgement judge_new_program(HomePid pid, const std::string& program, bool privileged, LeakCheckers& leak_checkers, bool was_away) {
    auto link = fmt::format("/proc/{}/exe", pid.value);
    auto served = has_seen_file_servers() ? served_program_of(pid) : std::nullopt;
    UniqueFd executable(open(link.c_str(), (served ? O_PATH : O_RDONLY) | O_CLOEXEC));
    // The kernel shuts everybody out of a process whose file its user may not read; that file may be setuid, too.
    if (!executable && (errno == EACCES || errno == EPERM))
        return {Hold::exec_again, "its file may be executed, but not be read"};
    if (!executable) return {};
    if (auto how = privileged ? "" : raised_by(executable.get(), pid, served); !how.empty())
        return {Hold::exec_again, fmt::format("it gets privileges ({}), which no traced process gets", how)};
    if (sets_up_containers(program)) return {Hold::keep, "it sets up a container at home"};
    if (traces_others(program)) return {Hold::let_go, "it traces others, which no traced process's children let it"};
    if (served && !served->is_read) return {Hold::keep, "the server of its file has not let omxsup read it"};
    auto kind = std::max(leak_checkers.of(pid), preloaded_sanitizer(pid));
    if (kind != SanitizerKind::none) return judge_sanitizer(kind);
    return {Hold::keep, was_away ? "" : bound_to_home(pid)};
}

bool may_trace_anybody() {
    return TaskStatus(HomePid(getpid())).mask("CapEff") >> CAP_SYS_PTRACE & 1;
}

}  // namespace omx
