#include "supervisor/programs/mpi/launch_files.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>

#include <filesystem>
#include <ranges>

#include "protocol/base/descriptor_io.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/programs/mpi/mpi_symbols.h"

namespace omx {
namespace {

UniqueFd open_as_seen_by(HomePid pid, const std::string& path, mode_t needed = S_IRUSR) {
    auto ours = fmt::format("/proc/{}/{}/{}", pid.value, path.starts_with('/') ? "root" : "cwd", path);
    struct stat file{};
    if (stat(ours.c_str(), &file) < 0 || !S_ISREG(file.st_mode) || !(file.st_mode & needed)) return {};
    return UniqueFd(open(ours.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
}

std::string text_seen_by(HomePid pid, const std::string& path) {
    constexpr size_t kMostBytes = 1 << 20;
    auto file = open_as_seen_by(pid, path);
    return file ? read_to_end(file.get(), kMostBytes).value_or("") : "";
}

std::string value_in(const MpiLaunch& launch, const std::string& name) {
    const auto* given = launch.find(name);
    return given ? given->value : "";
}

void read_open_mpi_files(HomePid pid, const std::string& prefix, MpiLaunch& launch) {
    using enum MpiLaunch::Source;
    std::vector directories{prefix + "/etc"};
    if (prefix == "/usr" || prefix.starts_with("/usr/lib"))
        directories.insert(directories.end(),
                           {"/etc", "/etc/openmpi", "/etc/openmpi-x86_64", "/etc/pmix", "/etc/prte"});
    for (const char* project : {"openmpi", "pmix", "prte"}) {
        for (const auto& directory : directories) {
            auto text = [&](const char* name) {
                return text_seen_by(pid, fmt::format("{}/{}-{}", directory, project, name));
            };
            launch.add_parameter_file(text("mca-params.conf"), installation);
            launch.add_parameter_file(text("mca-params-override.conf"), explicit_choice);
            launch.add_opaque_file(text("default-hostfile"));
        }
        auto own = fmt::format("{}/.{}/mca-params.conf", value_in(launch, "HOME"), project);
        launch.add_parameter_file(text_seen_by(pid, own), users_file);
    }
}

// The launchers search in different orders, so every candidate counts.
bool suits_any_transport(HomePid pid, const MpiLaunch& launch, const std::string& program) {
    auto search = fmt::format(".:{}:{}:{}:{}", value_in(launch, "-wdir"), value_in(launch, "-wd"),
                              value_in(launch, "-path"), program.contains('/') ? "" : value_in(launch, "PATH"));
    bool is_found = false;
    for (auto directory : std::views::split(search, ':')) {
        if (directory.empty()) continue;
        auto file = open_as_seen_by(pid, std::filesystem::path(directory.begin(), directory.end()) / program, S_IXUSR);
        if (file && (needs_own_transport(file.get()) || !makes_all_mpi_calls_itself(file.get()))) return false;
        is_found |= static_cast<bool>(file);
    }
    return is_found && !launch.find("LD_PRELOAD");
}

}  // namespace

void read_launch_files(HomePid launcher, const std::string& program, MpiLaunch& launch) {
    read_open_mpi_files(launcher, std::filesystem::path(program).parent_path().parent_path(), launch);
    for (const auto& each : launch.programs())
        if (!suits_any_transport(launcher, launch, each)) launch.keep_transport();
}

}  // namespace omx
