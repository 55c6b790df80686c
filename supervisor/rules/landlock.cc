#include "supervisor/rules/landlock.h"

#include <fcntl.h>
#include <linux/landlock.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <algorithm>

#include <filesystem>
#include <set>

#include "policy/files/home_paths.h"
#include "protocol/base/unique_fd.h"

namespace omx {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kTruncate = 1 << 14, kBindAndConnectTcp = 3;
constexpr uint64_t kOfFiles =
    LANDLOCK_ACCESS_FS_EXECUTE | LANDLOCK_ACCESS_FS_WRITE_FILE | LANDLOCK_ACCESS_FS_READ_FILE | kTruncate;
// Listing stays free, because denying it would also deny it for every directory above.
constexpr uint64_t kOfVersion2 = (2 * LANDLOCK_ACCESS_FS_REFER - 1) & ~LANDLOCK_ACCESS_FS_READ_DIR;

Result<fs::path> resolved(const std::string& given) {
    auto text = with_home(given);
    if (!text) return std::unexpected(text.error());
    std::error_code error;
    auto path = fs::weakly_canonical(*text, error);
    if (error) path = fs::path(*text).lexically_normal();
    return path.has_filename() ? path : path.parent_path();
}

// A link needs no rule, since the kernel judges the file that it leads to.
Status grant(int ruleset, const fs::path& path, uint64_t access) {
    UniqueFd file(open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
    struct stat about{};
    if (!file || fstat(file.get(), &about) != 0 || S_ISLNK(about.st_mode)) return {};
    landlock_path_beneath_attr rule{S_ISDIR(about.st_mode) ? access : access & kOfFiles, file.get()};
    if (syscall(SYS_landlock_add_rule, ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0 || errno == EBADFD)
        return {};
    return fail_errno("Landlock takes no rule for " + path.native());
}

bool is_within(fs::path path, const std::set<fs::path>& roots) {
    while (path.has_relative_path() && !roots.contains(path)) path = path.parent_path();
    return roots.contains(path);
}

}  // namespace

Result<HandledAccess> access_handled_for(const Confinement& wanted) {
    auto version = syscall(SYS_landlock_create_ruleset, nullptr, 0, LANDLOCK_CREATE_RULESET_VERSION);
    HandledAccess handled{.network = wanted.denies_network && version >= 4 ? kBindAndConnectTcp : 0};
    if (wanted.paths.empty() && !wanted.denies_exec && !handled.network) return handled;
    if (version < 2) return fail("this kernel has no Landlock; add it to the boot option lsm=");
    // Every ruleset must grant REFER, or files could no longer be renamed between directories.
    handled.files = kOfVersion2 | (version >= 3 ? kTruncate : 0);
    return handled;
}

Status grant_all_but(int ruleset, const Confinement& wanted, HandledAccess handled) {
    auto access = handled.files & ~(wanted.denies_exec ? LANDLOCK_ACCESS_FS_EXECUTE : 0);
    if (wanted.paths.empty()) return grant(ruleset, "/", access);
    std::set<fs::path> denied, above;
    for (const auto& text : wanted.paths) {
        auto path = resolved(text);
        if (!path) return std::unexpected(path.error());
        denied.insert(*path);
        while (path->has_relative_path()) above.insert(*path = path->parent_path());
    }
    for (const auto& directory : above) {
        if (is_within(directory, denied)) continue;
        std::error_code unlisted;
        for (fs::directory_iterator entry(directory, unlisted), end; entry != end; entry.increment(unlisted))
            if (!denied.contains(*entry) && !above.contains(*entry)) OMX_TRY(grant(ruleset, *entry, access));
    }
    return {};
}

bool denies_path(const std::string& value, const std::string& file) {
    auto denied = resolved(value), path = resolved(file);
    return !denied || !path || std::ranges::mismatch(*denied, *path).in1 == denied->end();
}

}  // namespace omx
