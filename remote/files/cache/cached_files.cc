#include "remote/files/cache/cached_files.h"

#include <algorithm>

#include "protocol/metadata/container_paths.h"

namespace omx {

using ContentState = CachedFile::State;

namespace {

constexpr uint64_t kMaxAheadFileBytes = 256 << 10, kCreditPerMiss = 64 << 10, kMaxCredit = 4 << 20;
constexpr size_t kNeighbours = 128, kMaxRememberedPaths = 8192;

// A loader reads only the headers of a library, and maps the rest.
bool is_library(const CachedFile& file) { return file.path.ends_with(".so") || file.path.contains(".so."); }

bool is_worth_loading_ahead(const CachedFile& file) {
    return !file.is_directory() && file.size() <= kMaxAheadFileBytes && !file.has(file.size()) && !is_library(file);
}

}  // namespace

void CachedFiles::invalidate(PinId pin) {
    if (auto entry = pinned_.extract(pin)) entry.mapped()->is_valid = false;
}

void CachedFiles::on_names(const NamesFrame& frame) {
    while (frame.afresh && !pinned_.empty()) invalidate(pinned_.begin()->first);
    for (const auto& directory : frame.told)
        for (const auto& name : directory.names) {
            if (!name.pin || !name.facts || pinned_.contains(name.pin)) continue;
            auto path = (directory.path == "/" ? "/" : directory.path + "/") + name.name;
            pinned_[name.pin] = std::make_shared<CachedFile>(CachedFile{.pin = name.pin,
                                                                        .facts = *name.facts,
                                                                        .extras = name.extras,
                                                                        .traits = name.traits,
                                                                        .path = path,
                                                                        .content = name.entries});
            const auto& file = pinned_[name.pin];
            if ((name.pin & kImagePin) && is_worth_loading_ahead(*file) &&
                read_in_images_.contains(inner_path_of(path)))
                fetch(file, file->size(), {.pin = name.pin}, false);
        }
    for (auto pin : frame.retiring) invalidate(pin);
    if (std::exchange(retired_, frame.retired) != frame.retired) tell_(cache::Release{retired_});
}

CachedFiles::File CachedFiles::find(PinId pin) const {
    auto found = pinned_.find(pin);
    return found == pinned_.end() ? nullptr : found->second;
}

CachedFiles::File CachedFiles::on_opened(const cache::Opened& opened, Moment moment) {
    auto file = opened.pin ? find(opened.pin)
                           : std::make_shared<CachedFile>(CachedFile{
                                 .snapshot = SnapshotTime{moment}, .facts = opened.facts, .traits = opened.traits});
    if (!file || file->state == ContentState::fetching || opened.content.size() <= file->content.size()) return file;
    if (file->is_directory() || opened.content.size() <= file->size()) fill(file, opened.content, file->state);
    if (file->pin && file->traits.is_lasting && file->has(file->size())) unstored_.add(file->key(), file->content);
    if (unstored_.bytes() > cache::kMaxContentBytes) store_in_daemon();
    return file;
}

// Contents of files that have gone count until their turn comes, so the bound holds without tracking their ends.
void CachedFiles::fill(const File& file, View content, CachedFile::State state) {
    constexpr size_t kEntryBytes = 256;
    for (; !filled_.empty() && held_bytes_ + content.size() > kMaxBytes; filled_.pop_front()) {
        held_bytes_ -= filled_.front().second;
        auto oldest = filled_.front().first.lock();
        if (!oldest) continue;
        oldest->content = Bytes();
        if (oldest->state != ContentState::fetching) oldest->state = ContentState::unasked;
    }
    file->content.assign(content.begin(), content.end());
    file->state = state;
    filled_.emplace_back(file, content.size() + kEntryBytes);
    held_bytes_ += filled_.back().second;
}

// One question to the daemon costs as much as copying a dozen small files.
void CachedFiles::ask_daemon(const File& wanted) {
    constexpr uint64_t kMaxBatchBytes = 1 << 20;
    std::multimap<uint64_t, File> asked{{wanted->facts.st_ino, wanted}};
    uint64_t bytes = 0;
    auto at = wanted->pin ? pinned_.upper_bound(wanted->pin) : pinned_.end();
    for (size_t seen = 0; at != pinned_.end() && seen < kNeighbours && bytes < kMaxBatchBytes; ++at, seen++) {
        const auto& file = at->second;
        if (file->state != ContentState::unasked || !is_worth_loading_ahead(*file)) continue;
        asked.emplace(file->facts.st_ino, file);
        bytes += file->size();
    }
    FileBatch request;
    for (auto& [inode, file] : asked) {
        file->state = ContentState::not_in_daemon;
        if (file->traits.is_lasting) request.add(file->key(), {});
    }
    contents_.find_small(request).for_each([&](const FileKey& key, View content) {
        for (auto [each, end] = asked.equal_range(key.inode); each != end; ++each)
            if (each->second->key().same_content(key) && content.size() == key.bytes)
                fill(each->second, content, ContentState::present);
    });
}

void CachedFiles::fetch(const File& file, uint64_t bytes, const cache::FileReference& source, bool is_awaited) {
    file->state = ContentState::fetching;
    fetches_[++last_fetch_] = file;
    tell_(cache::FetchContent{last_fetch_, source, static_cast<uint32_t>(bytes), is_awaited});
}

void CachedFiles::fetch_ahead(PinId after) {
    auto at = pinned_.upper_bound(after);
    for (size_t seen = 0; at != pinned_.end() && seen < kNeighbours; ++at, seen++) {
        auto file = at->second;
        if (file->state == ContentState::unasked && is_worth_loading_ahead(*file)) ask_daemon(file);
        if (file->state == ContentState::not_in_daemon && is_worth_loading_ahead(*file)) {
            if (file->size() > credit_bytes_) return;
            credit_bytes_ -= file->size();
            fetch(file, file->size(), {.pin = file->pin}, false);
        }
        ahead_until_ = file->pin;
    }
}

void CachedFiles::load(const File& file, uint64_t end, const cache::FileReference& source) {
    // A snapshot of a new file is likely to be outdated before a large one has been read.
    uint64_t max_bytes = file->pin || file->traits.is_lasting ? cache::kMaxContentBytes : kMaxAheadFileBytes / 2;
    if (file->has(end) || file->state == ContentState::fetching || file->state == ContentState::unavailable) return;
    bool is_head_enough = end <= cache::kHeadBytes && (is_library(*file) || file->size() > kMaxAheadFileBytes);
    if (is_head_enough) return fetch(file, std::min<uint64_t>(cache::kHeadBytes, file->size()), source, true);
    if (file->size() > max_bytes) return;
    if (file->state != ContentState::not_in_daemon) ask_daemon(file);
    if (file->has(end)) return;
    fetch(file, file->size(), source, true);
    if (!file->pin) return;
    credit_bytes_ = std::min(credit_bytes_ + kCreditPerMiss, kMaxCredit);
    fetch_ahead(file->pin);
}

// The window doubles while it is used.
void CachedFiles::note_use(CachedFile& file) {
    if (file.pin && file.traits.is_stamped_by_reads && !std::exchange(file.was_read, true))
        tell_(cache::NoteRead{file.pin});
    if ((file.pin & kImagePin) && read_in_images_.size() < kMaxRememberedPaths) {
        // A file that is fetched for that reason earns no credit.
        if (!read_in_images_.emplace(inner_path_of(file.path)).second) return;
    }
    if (file.state != ContentState::fetched_ahead) return;
    file.state = ContentState::present;
    credit_bytes_ = std::min(credit_bytes_ + 2 * file.size(), kMaxCredit);
    if (ahead_until_ < file.pin + 4 * kNeighbours) fetch_ahead(std::max(file.pin, ahead_until_));
}

CachedFiles::File CachedFiles::on_content(const cache::FileContent& content) {
    auto entry = fetches_.extract(content.file);
    if (!entry) return nullptr;
    auto& file = entry.mapped();
    file->state = ContentState::unavailable;
    if (!file->is_valid || content.ctime_ns != file->key().ctime_ns || content.data.size() > file->size() ||
        content.data.empty())
        return file;
    bool is_whole = content.data.size() == file->size();
    fill(file, content.data,
         !is_whole   ? ContentState::unasked
         : file->pin ? ContentState::fetched_ahead
                     : ContentState::present);
    if (is_whole && file->traits.is_lasting) unstored_.add(file->key(), content.data);
    if (unstored_.bytes() > cache::kMaxContentBytes) store_in_daemon();
    return file;
}

void CachedFiles::store_in_daemon() {
    if (unstored_.bytes()) contents_.store_small(std::exchange(unstored_, {}));
}

}  // namespace omx
