#include "supervisor/programs/policy/landlock.h"

#include <fcntl.h>
#include <linux/landlock.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <algorithm>

#include <filesystem>
#include <map>
#include <set>

#include "loader/os/local_files.h"
#include "policy/files/home_paths.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/slow_io/file_threads.h"

namespace omx {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kTruncate = 1 << 14, kBindAndConnectTcp = 3;
constexpr uint64_t kOfFiles =
    LANDLOCK_ACCESS_FS_EXECUTE | LANDLOCK_ACCESS_FS_WRITE_FILE | LANDLOCK_ACCESS_FS_READ_FILE | kTruncate;
// Listing stays free, because denying it would also deny it for every directory above.
constexpr uint64_t kOfVersion2 = (2 * LANDLOCK_ACCESS_FS_REFER - 1) & ~LANDLOCK_ACCESS_FS_READ_DIR;

Result<fs::path> resolved(const std::string& given) {
    auto text = OMX_VALUE(with_home(given));
    std::error_code error;
    auto path = fs::weakly_canonical(text, error);
    if (error) path = fs::path(text).lexically_normal();
    return path.has_filename() ? path : path.parent_path();
}

struct GrantedFile {
    UniqueFd file;
    bool is_directory = false;
    std::string path;
};
using TakeGranted = std::function<Status(GrantedFile)>;

// A link needs no rule, since the kernel judges the file that it leads to.
Status find_granted(const fs::path& path, const TakeGranted& take) {
    UniqueFd file(open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
    if (!file && errno == EMFILE) return fail_errno("Landlock gets no rule for " + path.native());
    struct stat about{};
    if (!file || !cached_stat(file.get(), about) || S_ISLNK(about.st_mode)) return {};
    return take({std::move(file), S_ISDIR(about.st_mode), path});
}

Status grant(int ruleset, const GrantedFile& granted, uint64_t access) {
    landlock_path_beneath_attr rule{granted.is_directory ? access : access & kOfFiles, granted.file.get()};
    if (syscall(SYS_landlock_add_rule, ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0 || errno == EBADFD)
        return {};
    return fail_errno("Landlock takes no rule for " + granted.path);
}

bool is_within(fs::path path, const std::set<fs::path>& roots) {
    while (path.has_relative_path() && !roots.contains(path)) path = path.parent_path();
    return roots.contains(path);
}

Status find_all_but(const Confinement& wanted, const TakeGranted& take) {
    if (wanted.paths.empty()) return find_granted("/", take);
    std::set<fs::path> denied, above;
    for (const auto& text : wanted.paths) {
        auto path = OMX_VALUE(resolved(text));
        denied.insert(path);
        while (path.has_relative_path()) above.insert(path = path.parent_path());
    }
    for (const auto& directory : above) {
        if (is_within(directory, denied)) continue;
        std::error_code unlisted;
        for (fs::directory_iterator entry(directory, unlisted), end; entry != end; entry.increment(unlisted))
            if (!denied.contains(*entry) && !above.contains(*entry)) OMX_TRY(find_granted(*entry, take));
    }
    return {};
}

// Its descriptors are in the table of the file threads.
struct FoundAhead {
    FoundAhead() = default;
    FoundAhead(const FoundAhead&) = delete;
    FoundAhead& operator=(const FoundAhead&) = delete;
    ~FoundAhead() {
        FileThreads::of_this_process().run_now([this] { files.clear(); });
    }

    std::vector<GrantedFile> files;
    Status status;
};

// By process and fingerprint.
std::map<std::pair<HomePid, uint64_t>, std::weak_ptr<FoundAhead>> found_ahead;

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

Status grant_all_but(int ruleset, HomePid pid, const Confinement& wanted, HandledAccess handled) {
    auto access = handled.files & ~(wanted.denies_exec ? LANDLOCK_ACCESS_FS_EXECUTE : 0);
    auto known = found_ahead.extract({pid, wanted.fingerprint()});
    auto found = known ? known.mapped().lock() : nullptr;
    // Waiting for a server is better than a program that runs without its denials.
    if (!found) return find_all_but(wanted, [&](const GrantedFile& each) { return grant(ruleset, each, access); });
    auto& threads = FileThreads::of_this_process();
    auto done = found->status;
    threads.run_now([&] {
        auto copy = threads.copy_of(ruleset);
        for (const auto& each : found->files)
            if (done) done = grant(copy.get(), each, access);
    });
    return done;
}

std::shared_ptr<void> find_granted_files(HomePid pid, const Confinement& wanted, std::function<void()> done) {
    auto is_local = [](const std::string& value) { return is_local_path(with_home(value).value_or("/")); };
    if (wanted.paths.empty() ||
        (!MountView(HomeTid(getpid())).may_reach_servers() && std::ranges::all_of(wanted.paths, is_local)))
        return nullptr;
    auto found = std::make_shared<FoundAhead>();
    auto find = [into = found.get(), wanted] {
        into->status =
            find_all_but(wanted, [&](GrantedFile each) { return into->files.push_back(std::move(each)), Status(); });
    };
    auto offer = [found, key = std::pair(pid, wanted.fingerprint()), done = std::move(done)] {
        std::erase_if(found_ahead, [](const auto& each) { return each.second.expired(); });
        found_ahead[key] = found;
        done();
    };
    // Each confinement has threads of its own, because they may depend on different servers.
    return FileThreads::of_this_process().run(kLandlockWalker - wanted.fingerprint() % 1024, find, offer) ? found
                                                                                                          : nullptr;
}

}  // namespace omx
