#include "supervisor/process/open_files/direct.h"

#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <fstream>

#include "loader/os/mount_kinds.h"
#include "loader/procfs/proc_files.h"

namespace omx {

namespace {

// Who it is, what it may and by which label, how big its files may get, and how urgent its reads and writes are. In a
// namespace of its own files tell it of other owners, and some in /proc/sys of other things; and from another root it finds others.
std::string rights_of(HomePid pid) {
    constexpr int kIoprioOfThread = 1;     // IOPRIO_WHO_PROCESS
    auto all = fmt::format("{}\n", syscall(SYS_ioprio_get, kIoprioOfThread, pid.value));
    for (auto place : {"ns/user", "ns/uts", "ns/ipc", "ns/net", "ns/mnt", "root"}) {
        struct stat its{};
        cached_stat(fmt::format("/proc/{}/{}", pid.value, place), its);
        all += fmt::format("{} {}\n", its.st_dev, its.st_ino);
    }
    // The label that a security module has for it; an error where there is none.
    if (auto process = ProcDir::open(pid)) all += process->read_text("attr/current").value_or("") + '\n';
    for (auto name : {"status", "limits"}) {
        std::ifstream file(fmt::format("/proc/{}/{}", pid.value, name));
        for (std::string line; std::getline(file, line);)
            for (auto field : {"Uid:", "Gid:", "Groups:", "CapEff:", "Max file size"})
                if (line.starts_with(field)) all += line + '\n';
    }
    return all;
}

}  // namespace

bool has_size_limit(HomePid pid) {
    rlimit limit{};
    return prlimit(pid.value, RLIMIT_FSIZE, nullptr, &limit) < 0 || limit.rlim_cur != RLIM_INFINITY;
}

bool has_our_rights(HomePid pid) {
    static const auto ours = rights_of(HomePid(getpid()));
    return rights_of(pid) == ours;
}

}  // namespace omx
