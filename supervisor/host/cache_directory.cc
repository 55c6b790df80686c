#include "supervisor/host/cache_directory.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <filesystem>

#include "protocol/base/unique_fd.h"
#include "supervisor/base/output.h"

namespace omx {

std::string cache_directory() {
    const char *cache = std::getenv("XDG_CACHE_HOME"), *home = std::getenv("HOME");
    bool has_cache = cache && *cache == '/';
    const char* base = has_cache ? cache : home;
    if (!base || *base != '/') return {};
    struct stat about{};
    if (stat(base, &about) == 0 ? about.st_uid != geteuid() : !has_cache) return {};
    return fmt::format("{}{}/omxsup", base, has_cache ? "" : "/.cache");
}

void make_cache_directory(const std::string& path) {
    std::filesystem::path directory(path);
    for (const auto& each : {directory.parent_path(), directory}) mkdir(each.c_str(), S_IRWXU);
}

Status replace_cached_file(const std::string& path, std::string_view content) {
    make_cache_directory(std::filesystem::path(path).parent_path());
    auto temporary = path + ".XXXXXX";
    auto failure = "can't write " + path;
    UniqueFd file(mkostemp(temporary.data(), O_CLOEXEC));
    if (!file) return fail_errno(failure);
    auto written = write_text(file.get(), content, failure);
    if (written && rename(temporary.c_str(), path.c_str()) < 0) written = fail_errno(failure);
    if (!written) unlink(temporary.c_str());
    return written;
}

}  // namespace omx
