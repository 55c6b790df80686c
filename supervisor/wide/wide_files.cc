#include "supervisor/wide/wide_files.h"

#include <sys/statvfs.h>
#include <unistd.h>

#include "loader/blobs.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "supervisor/host/cache_directory.h"

namespace omx {
namespace {

bool may_run_code_from(const std::string& directory) {
    struct statvfs mount{};
    return make_private_directory(directory) && statvfs(directory.c_str(), &mount) == 0 && !(mount.f_flag & ST_NOEXEC);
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
    if (auto known = paths_.find(name);
        known != paths_.end() && is_local_path(known->second) && access(known->second.c_str(), R_OK) == 0)
        return known->second;
    auto directories = temporary_cache_directories();
    directories.insert(directories.begin(), cache_directory());
    for (const auto& directory : directories) {
        // LD_PRELOAD gives these characters a meaning.
        if (directory.empty() || directory.find_first_of(" :$") != std::string::npos) continue;
        auto path = fmt::format("{}/{}", directory, name);
        if (!may_run_code_from(directory)) continue;
        if (read_proc_file(path) == content || replace_cached_file(path, content)) return paths_[name] = path;
    }
    return fail("it finds no local directory that it can write to and run code from; set $XDG_CACHE_HOME to one");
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
