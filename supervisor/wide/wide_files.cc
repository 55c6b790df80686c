#include "supervisor/wide/wide_files.h"

#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "loader/blobs.h"
#include "loader/os/cpu_usage.h"
#include "supervisor/host/cache_directory.h"

namespace omx {
namespace {

// Programs will run code from it, so nobody else may be able to write there.
bool is_private_directory(const std::string& path) {
    struct stat about{};
    struct statvfs mount{};
    return lstat(path.c_str(), &about) == 0 && S_ISDIR(about.st_mode) && about.st_uid == geteuid() &&
           !(about.st_mode & (S_IWGRP | S_IWOTH)) && statvfs(path.c_str(), &mount) == 0 && !(mount.f_flag & ST_NOEXEC);
}

}  // namespace

std::string widened_cpuinfo(std::string_view real, unsigned cpus) {
    auto first = real.substr(0, real.find("\n\n"));
    first.remove_prefix(std::min(first.find('\n'), first.size()));
    std::string text;
    for (unsigned cpu = 0; cpu < cpus; cpu++) text += fmt::format("processor\t: {}{}\n\n", cpu, first);
    return text;
}

Result<std::string> WideFiles::provide(const std::string& name, std::string_view content) {
    if (auto known = paths_.find(name); known != paths_.end() && access(known->second.c_str(), R_OK) == 0)
        return known->second;
    auto own = fmt::format("/omxsup-{}", geteuid());
    for (const auto& directory : {cache_directory(), "/var/tmp" + own, "/tmp" + own, "/dev/shm" + own}) {
        // LD_PRELOAD gives these characters a meaning.
        if (directory.empty() || directory.find_first_of(" :$") != std::string::npos) continue;
        auto path = fmt::format("{}/{}", directory, name);
        make_cache_directory(directory);
        if (!is_private_directory(directory)) continue;
        if (read_proc_file(path) == content || replace_cached_file(path, content)) return paths_[name] = path;
    }
    return fail("it finds no directory that it can write to and run code from; set $XDG_CACHE_HOME to one");
}

Result<std::string> WideFiles::preload_path() {
    std::string_view content(reinterpret_cast<const char*>(wide_library().data()), wide_library().size());
    static const auto kName = fmt::format("wide-{:016x}.so", std::hash<std::string_view>()(content));
    return provide(kName, content);
}

Result<std::string> WideFiles::cpuinfo_path(unsigned cpus) {
    return provide(fmt::format("cpuinfo-{}", cpus), widened_cpuinfo(read_proc_file("/proc/cpuinfo"), cpus));
}

}  // namespace omx
