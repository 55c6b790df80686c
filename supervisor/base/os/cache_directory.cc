#include "supervisor/base/os/cache_directory.h"

#include <sys/stat.h>

#include <filesystem>

#include "loader/os/local_files.h"
#include "protocol/base/descriptor_io.h"

namespace omx {

namespace {

std::string first_temporary_directory() {
    for (const auto& directory : temporary_cache_directories())
        if (make_private_directory(directory)) return directory;
    return {};
}

}  // namespace

std::vector<std::string> temporary_cache_directories() {
    auto own = fmt::format("/omxsup-{}", geteuid());
    return {"/var/tmp" + own, "/tmp" + own, "/dev/shm" + own};
}

std::string cache_directory() {
    const char *cache = std::getenv("XDG_CACHE_HOME"), *home = std::getenv("HOME");
    bool has_cache = cache && *cache == '/';
    const char* base = has_cache ? cache : home;
    if (!base || *base != '/') return {};
    auto directory = fmt::format("{}{}/omxsup", base, has_cache ? "" : "/.cache");
    if (!is_local_path(directory)) return first_temporary_directory();
    struct stat about{};
    if (stat(base, &about) == 0 ? about.st_uid != geteuid() : !has_cache) return {};
    return directory;
}

void make_cache_directory(const std::string& path) {
    std::filesystem::path directory(path);
    for (const auto& each : {directory.parent_path(), directory}) mkdir(each.c_str(), S_IRWXU);
}

bool make_private_directory(const std::string& path) {
    if (!is_local_path(path)) return false;
    make_cache_directory(path);
    struct stat about{};
    return lstat(path.c_str(), &about) == 0 && S_ISDIR(about.st_mode) && about.st_uid == geteuid() &&
           !(about.st_mode & (S_IWGRP | S_IWOTH));
}

Status replace_cached_file(const std::string& path, std::string_view content) {
    if (!is_local_path(path)) return fail(fmt::format("can't write {}: it is not on a local disk", path));
    make_cache_directory(std::filesystem::path(path).parent_path());
    return replace_file(path, content, "can't write " + path);
}

}  // namespace omx
