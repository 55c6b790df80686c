#include "supervisor/files/containers/image_directory.h"

#include <dirent.h>
#include <fcntl.h>

#include <climits>

#include "protocol/base/dirents.h"
#include "protocol/metadata/container_paths.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/files/cache/snapshots.h"
#include "supervisor/files/containers/plain_access.h"

namespace omx {

struct ImageDirectory::Scan {
    FileThreads& threads;
    std::shared_ptr<ThreadsDescriptor> root;
    std::string path;
    uint64_t mount = 0;
    dev_t server = 0;
    // It also keeps the inode number, which overlayfs makes up for a directory.
    std::unique_ptr<ThreadsDescriptor> open;
    bool is_sticky = false;
    std::set<std::string> unexamined;
    size_t misses = 0;
    News news;

    [[nodiscard]] std::optional<ToldName> examine(const std::string& name) const;
    void list();
    void run(const std::vector<std::string>& wanted);
};

std::optional<ToldName> ImageDirectory::Scan::examine(const std::string& name) const {
    const UniqueFd file(openat(open->get(), name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
    struct statx place{};
    struct stat facts{};
    if (!file || !cached_statx(file.get(), "", place) || place.stx_mnt_id != mount || fstat(file.get(), &facts) < 0)
        return std::nullopt;
    if (S_ISLNK(facts.st_mode)) {
        std::array<char, PATH_MAX> target{};
        auto bytes = readlinkat(file.get(), "", target.data(), target.size());
        // In a sticky directory, fs.protected_symlinks may forbid following it.
        if (is_sticky || bytes <= 0 || bytes == PATH_MAX) return std::nullopt;
        return ToldName{name, NameKind::link, std::string(target.data(), static_cast<size_t>(bytes))};
    }
    ToldName told{name, S_ISDIR(facts.st_mode) ? NameKind::directory : NameKind::file};
    if (!S_ISREG(facts.st_mode) && name != ".") return told;
    told.facts = facts;
    told.extras = StatxExtras::of(file.get(), facts);
    for (int mode : {R_OK, X_OK})
        if (faccessat(open->get(), name.c_str(), mode, AT_EACCESS) == 0) told.permits |= mode;
    return told;
}

void ImageDirectory::Scan::list() {
    constexpr size_t kMostBytes = 256 << 10;
    auto found = open_in_container(*root, path, O_PATH | O_DIRECTORY);
    if (!found) return;
    open = std::make_unique<ThreadsDescriptor>(threads, server, std::move(found));
    auto itself = examine(".");
    if (itself) itself->entries = read_entries(open->get(), kMostBytes);
    if (!itself || !itself->facts || itself->entries.empty()) return;
    is_sticky = itself->facts->st_mode & S_ISVTX;
    for (size_t at = 0; entry_at(itself->entries, at).bytes; at += entry_at(itself->entries, at).bytes) {
        auto entry = entry_at(itself->entries, at);
        if (entry.name == "." || entry.name == "..") continue;
        bool is_unknown = entry.type == DT_UNKNOWN || entry.type == DT_LNK;
        auto kind = is_unknown ? NameKind::unknown : entry.type == DT_DIR ? NameKind::directory : NameKind::file;
        news.names.push_back({std::string(entry.name), kind});
        if (is_unknown || entry.type == DT_REG) unexamined.emplace(entry.name);
    }
    news.itself = std::move(itself);
}

// Examining a name costs a lookup, and a miss costs a round trip.
void ImageDirectory::Scan::run(const std::vector<std::string>& wanted) {
    constexpr size_t kNamesPerMiss = 32;
    const PlainAccess access;
    if (!open) list();
    misses += wanted.size();
    bool takes_all = misses * kNamesPerMiss >= unexamined.size();
    std::erase_if(unexamined, [&](const std::string& name) {
        if (!takes_all && !std::ranges::count(wanted, name)) return false;
        if (auto told = examine(name)) news.names.push_back(std::move(*told));
        return true;
    });
}

void ImageDirectory::want(const std::string& name) {
    constexpr size_t kMostAsked = 1024;
    if (asked_.size() >= kMostAsked || !asked_.insert(name).second) return;
    wanted_.push_back(name);
    start();
}

void ImageDirectory::start() {
    if (is_scanning_ || wanted_.empty()) return;
    auto& threads = FileThreads::of_this_process();
    if (!scan_)
        scan_ = std::make_shared<Scan>(Scan{threads, view_->threads_root(), std::string(inner_path_of(path_)),
                                            view_->image_at(path_), view_->server()});
    is_scanning_ = threads.run(
        view_->server(), [scan = scan_, wanted = std::exchange(wanted_, {})] { scan->run(wanted); },
        [weak = weak_from_this(), view = view_] {
            if (auto self = weak.lock()) self->finish();
            view->scans().end();
        });
    if (is_scanning_) view_->scans().begin();
}

void ImageDirectory::finish() {
    auto news = std::exchange(scan_->news, {});
    auto pin = [this](ToldName& told) {
        auto path = told.name == "." ? path_ : path_ + "/" + told.name;
        if (told.facts && (told.permits & R_OK))
            told.pin = view_->pin({std::string(inner_path_of(path)), told.facts->st_ino});
    };
    if (news.itself) pin(*news.itself), is_listed_ = true;
    std::ranges::for_each(news.names, pin);
    is_scanning_ = false;
    start();
    on_news_(std::move(news));
}

void read_image_file(const ContainerView& view, PinId pin, size_t bytes, std::function<void(View, int64_t)> done) {
    auto result = std::make_shared<std::pair<Bytes, int64_t>>();
    auto read = [result, bytes, root = view.threads_root(), file = *view.pinned(pin)] {
        const auto open = open_in_container(*root, file.path, O_RDONLY | O_NONBLOCK);
        struct stat facts{};
        if (fstat(open.get(), &facts) < 0 || facts.st_ino != file.inode ||
            !read_beginning(open.get(), bytes, result->second, result->first))
            *result = {};
    };
    auto finish = [result, done = std::move(done)] { done(result->first, result->second); };
    if (!FileThreads::of_this_process().run(view.server(), read, finish)) finish();
}

}  // namespace omx
