#include "supervisor/files/cache/prefetcher.h"

#include <dirent.h>

#include <algorithm>

#include "protocol/base/dirents.h"
#include "protocol/metadata/container_paths.h"

namespace omx {
namespace {

std::vector<std::string> names_of_type(View entries, uint8_t type) {
    std::vector<std::string> names;
    for (size_t at = 0; entry_at(entries, at).bytes; at += entry_at(entries, at).bytes)
        if (auto entry = entry_at(entries, at); entry.type == type && !entry.name.starts_with('.'))
            names.emplace_back(entry.name);
    return names;
}

}  // namespace

unsigned Prefetcher::misses_to_send(const std::string& path, const Directory& directory) const {
    constexpr uint64_t kDirectoryBytesPerMiss = 2048;  // A directory of 4 KiB has up to 200 names.
    constexpr unsigned kMostDoublings = 10;
    auto misses = std::max<uint64_t>(2, names_.size_of(path) / kDirectoryBytesPerMiss);
    auto parent = directories_.find(split_path(path).first);
    if (directory.is_opened || (parent != directories_.end() && parent->second.sent)) misses /= 2;
    constexpr uint64_t kPolledFilesPerMiss = 8;  // Sending them again costs as much as these misses have.
    misses = std::max(misses << std::min(directory.fruitless, kMostDoublings), directory.polled / kPolledFilesPerMiss);
    return static_cast<unsigned>(misses);
}

// The missed file is the first, because a directory may have more than can be pinned at once.
size_t Prefetcher::send_files(const std::string& path, std::string_view first, const WatchedFiles::Wish& wish) {
    auto names = names_of_type(names_.entries_of(path), DT_REG);
    std::ranges::rotate(names, std::ranges::find(names, first));
    size_t polled = names_.polled_files(), sent = names_.tell_files(path, names, wish);
    auto& directory = directories_[path];
    directory.polled = std::max(names_.polled_files(), polled) - polled;
    directory.misses = 0;
    directory.fruitless = sent > 1 ? 0 : directory.fruitless + 1;
    directory.sent = wish;
    return sent;
}

size_t Prefetcher::send_tree(const std::string& path, const WatchedFiles::Wish& wish, size_t most, unsigned depth) {
    constexpr unsigned kDeepest = 32;
    constexpr size_t kFilesPerDirectory = 4;  // What a directory itself counts as.
    size_t sent = 0;
    for (const auto& name : names_of_type(names_.entries_of(path), DT_DIR)) {
        auto below = join_path(path, name);
        if (sent >= most || depth == kDeepest) return std::max(sent, most);
        if (directories_[below].is_walked) continue;
        if (!directories_[below].sent) {
            sent += kFilesPerDirectory;
            if (!names_.tell_directory(below, {.pins = true})) continue;
            sent += send_files(below, "", wish);
        }
        sent += send_tree(below, wish, most - std::min(most, sent), depth + 1);
    }
    directories_[path].is_walked = sent < most;
    return sent;
}

// Most files are asked for once, and a watcher would see home's own open of one of the user's.
void Prefetcher::on_file(const std::string& path, const struct stat& facts, const WatchedFiles::Wish& wish) {
    constexpr size_t kMostRemembered = 1 << 16;
    if (asked_.size() + directories_.size() >= kMostRemembered) forget();
    auto [in, name] = split_path(path);
    bool is_repeated = !asked_.insert(path).second;
    if (in != last_.directory) last_elsewhere_ = last_;
    last_ = {in, name};
    auto& directory = directories_[in];
    bool sends_all = !wish.permissions && ++directory.misses >= misses_to_send(in, directory);
    if (is_repeated || sends_all || (wish.pins && (facts.st_uid != geteuid() || is_below(inner_path_of(path), "/usr"))))
        names_.tell_files(in, std::span(&name, 1), wish);
    if (!sends_all) return;
    auto ahead = wish;
    ahead.neighbour_of = facts.st_mode;
    send_files(in, name, ahead);
    if (directory.polled) send_along(last_elsewhere_);
}

// Python uses two directories in turns. If they were sent apart, the misses in each would use up the other's polls.
void Prefetcher::send_along(const Miss& miss) {
    const auto other = directories_[miss.directory];
    if (other.sent && other.polled && other.misses * 4 >= misses_to_send(miss.directory, other))
        send_files(miss.directory, miss.name, *other.sent);
}

void Prefetcher::on_directory(const std::string& path, bool descends) {
    constexpr size_t kFirstWindow = 32, kLargestWindow = 1024;
    constexpr unsigned kStreakOfWalk = 8;
    names_.tell_directory(path, {.pins = true});
    auto parent = split_path(path).first;
    auto wish = directories_[parent].sent;
    directories_[path].is_opened = true;
    if (!wish || parent == path || (!descends && ++streak_ < kStreakOfWalk)) return;
    if (!directories_[path].sent) send_files(path, "", *wish);
    window_ =
        std::clamp(2 * window_, kFirstWindow, std::max(kFirstWindow, std::min(kLargestWindow, names_.most_at_once())));
    auto sent = send_tree(path, *wish, window_, 0);
    if (sent < window_) send_tree(parent, *wish, window_ - sent, 0);
}

// A program that has listed its parent will probably list it too.
void Prefetcher::on_directory_facts(const std::string& path, WatchedFiles::Wish wish) {
    auto parent = directories_.find(split_path(path).first);
    wish.pins = parent != directories_.end() && parent->second.is_opened;
    if (wish.pins) directories_[path].is_opened = true;
    names_.tell_directory(path, wish);
}

}  // namespace omx
