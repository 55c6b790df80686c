#include "supervisor/saving/file/closed_files.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <deque>
#include <filesystem>
#include <map>
#include <set>

#include "loader/os/access_time.h"
#include "loader/os/cpu_usage.h"
#include "protocol/base/time_units.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

constexpr size_t kMostEntries = 100'000;
constexpr std::chrono::seconds kLongestSearch{3};
constexpr uint64_t kMostBytesOfOne = 1 << 20, kMostBytesRead = 64 << 20;
// A time stamp may be coarse, or come from a server's clock.
constexpr int64_t kStampSlackNs = 2'000'000'000;
constexpr std::string_view kCommonTemporary = "/tmp";

// A directory may be the mount point of a server that does not answer.
bool get_facts(int directory, const char* name, bool may_ask_server, struct statx& facts) {
    int flags = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | (may_ask_server ? 0 : AT_STATX_DONT_SYNC);
    return statx(directory, name, flags, STATX_BASIC_STATS | STATX_BTIME, &facts) == 0;
}

PageDigest digest_of(const std::string& path, uint64_t bytes, TransferMeter& meter) {
    UniqueFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW | O_NOCTTY));
    if (!file) return {};
    keep_access_time(file.get());
    return checksum_of_file(file.get(), bytes, meter).value_or(PageDigest());
}

// Visits what has changed since a time. It goes breadth first, so that a bound leaves out the deepest files.
class RecentFiles {
public:
    using Visitor = std::function<void(const std::string& path, const struct statx&, const SearchedDirectory& top)>;

    RecentFiles(int64_t since_ns, TransferMeter& meter, Visitor visit)
        : since_ns_(since_ns - kStampSlackNs), meter_(meter), visit_(std::move(visit)) {}

    // Those below the working directories whose entries have changed since that time.
    [[nodiscard]] std::vector<std::string> directories_changed_since(int64_t time_ns) const {
        std::vector<std::string> changed;
        for (const auto& [path, mtime_ns] : listed_)
            if (mtime_ns > time_ns) changed.push_back(path);
        return changed;
    }

    // Returns false if it has met a bound. The temporary directories have bounds of their own.
    bool search(const std::vector<SearchedDirectory>& tops) {
        bool is_complete = true;
        for (bool is_temporary : {false, true}) {
            pending_.clear();
            entries_ = 0;
            deadline_ = std::chrono::steady_clock::now() + kLongestSearch;
            for (const auto& top : tops)
                if (struct stat facts{}; top.is_temporary == is_temporary && stat(top.path.text().c_str(), &facts) == 0)
                    pending_.push_back({top.path.text(), &top, facts.st_ino != top.inode});
            while (!pending_.empty() && list(pending_.front())) pending_.pop_front();
            is_complete &= pending_.empty();
        }
        return is_complete;
    }

private:
    struct Pending {
        std::string path;
        const SearchedDirectory* top = nullptr;
        bool is_copy = false;  // Then only the mtimes are the job's.
    };

    [[nodiscard]] bool is_recent(const struct statx& facts, bool is_copy) const {
        if (S_ISDIR(facts.stx_mode))
            return !is_copy && (facts.stx_mask & STATX_BTIME) && in_ns(facts.stx_btime) >= since_ns_;
        if (!S_ISREG(facts.stx_mode) && !S_ISLNK(facts.stx_mode)) return false;
        return in_ns(facts.stx_mtime) >= since_ns_ || (!is_copy && in_ns(facts.stx_ctime) >= since_ns_);
    }

    bool list(const Pending& directory) {
        auto [listed, is_first] = listed_.try_emplace(directory.path);
        if (!is_first) return true;
        std::unique_ptr<DIR, int (*)(DIR*)> listing(opendir(directory.path.c_str()), closedir);
        if (!listing) return true;
        int fd = dirfd(listing.get());
        keep_access_time(fd);
        if (struct statx own{}; !directory.top->is_temporary && !directory.is_copy && get_facts(fd, ".", true, own))
            listed->second = in_ns(own.stx_mtime);
        while (const auto* entry = readdir(listing.get())) {
            const char* name = std::data(entry->d_name);
            if (name == std::string_view(".") || name == std::string_view("..")) continue;
            entries_++;
            if (entries_ > kMostEntries || std::chrono::steady_clock::now() > deadline_ || !meter_.add(0)) return false;
            struct statx facts{};
            if (!get_facts(fd, name, entry->d_type != DT_DIR, facts) || (facts.stx_attributes & STATX_ATTR_MOUNT_ROOT))
                continue;
            auto path = fmt::format("{}/{}", directory.path == "/" ? "" : directory.path, name);
            if (is_recent(facts, directory.is_copy) &&
                (facts.stx_uid == geteuid() || (!S_ISLNK(facts.stx_mode) && faccessat(fd, name, W_OK, 0) == 0)))
                visit_(path, facts, *directory.top);
            if (S_ISDIR(facts.stx_mode)) pending_.push_back({std::move(path), directory.top, directory.is_copy});
        }
        return true;
    }

    int64_t since_ns_;
    TransferMeter& meter_;
    Visitor visit_;

    std::deque<Pending> pending_;
    std::map<std::string, int64_t> listed_;  // With the mtime, or 0.
    size_t entries_ = 0;
    std::chrono::steady_clock::time_point deadline_;
};

std::vector<SearchedDirectory> directories_of(const SavedJob& job) {
    std::vector<SearchedDirectory> directories;
    std::set<std::string> seen;
    auto add = [&](const std::string& path, bool is_temporary) {
        std::error_code error;
        auto real = path.starts_with('/') ? std::filesystem::canonical(path, error).string() : "";
        bool is_of_kernel = (real + '/').starts_with("/proc/") || (real + '/').starts_with("/sys/");
        if (struct stat facts{}; !is_of_kernel && stat(real.c_str(), &facts) == 0 && seen.insert(real).second)
            directories.push_back({RawText(real), facts.st_ino, is_temporary});
    };
    for (const auto& process : job.processes) add(process.directory.text(), false);
    // The job has begun there.
    add(variable_of(HomePid(job.processes.front().home_pid), "PWD"), false);
    for (const auto& process : job.processes)
        if (!process.is_zombie) add(variable_of(HomePid(process.home_pid), "TMPDIR"), true);
    if (variable_of(HomePid(job.processes.front().home_pid), "TMPDIR").empty())
        add(std::string(kCommonTemporary), true);
    return directories;
}

// Empty if it is the same.
std::string_view change_of(const NotedFile& noted, const std::string& last_line, TransferMeter& meter) {
    auto path = noted.path.text();
    struct statx now{};
    if (!get_facts(AT_FDCWD, path.c_str(), true, now)) return "it is missing";
    if (S_ISREG(now.stx_mode) && now.stx_size == noted.bytes + last_line.size() &&
        has_text_at(path, noted.bytes, last_line))
        return "";
    bool is_same = (now.stx_mode & S_IFMT) == noted.type;
    if (is_same && noted.type != S_IFDIR)
        is_same = now.stx_size == noted.bytes &&
                  (noted.digest == PageDigest() ? in_ns(now.stx_mtime) == noted.mtime_ns
                                                : digest_of(path, noted.bytes, meter) == noted.digest);
    return is_same ? "" : "it has changed";
}

}  // namespace

Result<FileSearch> note_closed_files(const SavedJob& job, TransferMeter& meter) {
    FileSearch search{directories_of(job)};
    uint64_t bytes_read = 0;
    auto note = [&](const std::string& path, const struct statx& facts, const SearchedDirectory&) {
        auto& file =
            search.files.emplace_back(RawText(path), facts.stx_mode & S_IFMT, facts.stx_size, in_ns(facts.stx_mtime));
        if (file.type != S_IFREG || file.bytes > kMostBytesOfOne || bytes_read + file.bytes > kMostBytesRead) return;
        bytes_read += file.bytes;
        file.digest = digest_of(path, file.bytes, meter);
    };
    search.is_complete = RecentFiles(job.notes.past.began_ns, meter, note).search(search.directories);
    OMX_TRY(meter.add(0));
    return search;
}

ClosedFileChanges compare_closed_files(const SavedJob& job, bool has_run_on,
                                       const std::function<bool(const std::string&)>& is_exempt, TransferMeter& meter) {
    const auto& search = job.notes.search;
    std::set<std::string> known;
    for (const auto& object : job.objects)
        if (const auto* data = std::get_if<SavedDataFile>(&object)) known.insert(data->path.text());
    std::set<std::string> explained;
    auto line = [&](const std::string& path, std::string_view change) {
        explained.insert({path, path.substr(0, path.rfind('/'))});
        return fmt::format("{}: {}", printable(path), change);
    };
    ClosedFileChanges changes;
    for (const auto& noted : search.files) {
        auto path = noted.path.text();
        if (!known.insert(path).second) continue;
        if (auto change = change_of(noted, job.notes.last_line.text(), meter); !change.empty() && !is_exempt(path))
            changes.differing.push_back(line(path, change));
    }
    // A save that has met a bound has not noted all that had changed before it.
    int64_t since_ns = search.is_complete ? job.notes.past.began_ns : job.machine.realtime_ns;
    auto add_new = [&](const std::string& path, const struct statx& facts, const SearchedDirectory& top) {
        // All programs leave files there, and the job has made none since.
        bool is_of_others = !has_run_on && top.is_temporary && top.path.text() == kCommonTemporary;
        if (known.contains(path) || is_of_others) return;
        explained.insert(path.substr(0, path.rfind('/')));
        if (is_exempt(path)) return;
        bool is_old = (facts.stx_mask & STATX_BTIME) && in_ns(facts.stx_btime) < since_ns - kStampSlackNs;
        (is_old ? changes.differing : changes.added).push_back(line(path, is_old ? "it has changed" : "it is new"));
    };
    RecentFiles recent(since_ns, meter, add_new);
    changes.is_complete = recent.search(search.directories) && search.is_complete;
    // Nothing else shows that a file from before the job has gone.
    for (const auto& path :
         has_run_on ? recent.directories_changed_since(job.machine.realtime_ns) : std::vector<std::string>())
        if (!explained.contains(path) && !is_exempt(path))
            changes.differing.push_back(line(path, "it has had a file removed or renamed"));
    std::ranges::sort(changes.added);
    std::ranges::sort(changes.differing);
    return changes;
}

}  // namespace omx
