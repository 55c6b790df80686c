#include "remote/files/cache/cached_files.h"

#include <algorithm>

#include "protocol/metadata/container_paths.h"

namespace omx {

using ContentState = CachedFile::State;

namespace {

constexpr uint64_t kMaxAheadFileBytes = 256 << 10;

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
    if (file->is_directory() || opened.content.size() <= file->size()) fill(file, opened.content);
    return file;
}

// Contents of files that have gone count until their turn comes, so the bound holds without tracking their ends.
void CachedFiles::fill(const File& file, View content) {
    constexpr size_t kEntryBytes = 256;
    for (; !filled_.empty() && held_bytes_ + content.size() > kMaxBytes; filled_.pop_front()) {
        held_bytes_ -= filled_.front().second;
        if (auto oldest = filled_.front().first.lock()) oldest->content = Bytes();
    }
    file->content.assign(content.begin(), content.end());
    filled_.emplace_back(file, content.size() + kEntryBytes);
    held_bytes_ += filled_.back().second;
}

bool CachedFiles::load_from_node(const File& file) {
    auto known = contents_.known(file->key());
    if (!known) return false;
    Bytes content(file->size());
    if (pread(known->get(), content.data(), content.size(), 0) != std::ssize(content)) return false;
    fill(file, content);
    return true;
}

void CachedFiles::fetch(const File& file, uint64_t bytes, const cache::FileReference& source, bool is_awaited) {
    file->state = ContentState::fetching;
    fetches_[++last_fetch_] = file;
    tell_(cache::FetchContent{last_fetch_, source, static_cast<uint32_t>(bytes), is_awaited});
}

// Home numbers the files of an image by directory, and a program that reads one of them mostly reads others too.
void CachedFiles::fetch_after(PinId missed) {
    constexpr size_t kNeighbours = 128;
    uint64_t left_bytes = 64 << 10;
    auto at = pinned_.upper_bound(missed);
    for (size_t seen = 0; at != pinned_.end() && seen < kNeighbours; ++at, seen++) {
        const auto& file = at->second;
        if (file->state != ContentState::idle || !is_worth_loading_ahead(*file) || file->size() > left_bytes) continue;
        left_bytes -= file->size();
        fetch(file, file->size(), {.pin = file->pin}, false);
    }
}

void CachedFiles::load(const File& file, uint64_t end, const cache::FileReference& source) {
    // A snapshot of a new file is likely to be outdated before a large one has been read.
    uint64_t max_bytes = file->pin || file->traits.is_lasting ? cache::kMaxContentBytes : kMaxAheadFileBytes / 2;
    if (file->has(end) || file->state != ContentState::idle) return;
    bool is_head_enough = end <= cache::kHeadBytes && (is_library(*file) || file->size() > kMaxAheadFileBytes);
    if (is_head_enough) return fetch(file, std::min<uint64_t>(cache::kHeadBytes, file->size()), source, true);
    if (file->size() > max_bytes || load_from_node(file)) return;
    fetch(file, file->size(), source, true);
    if (file->pin & kImagePin) fetch_after(file->pin);
}

void CachedFiles::note_use(CachedFile& file) {
    if (file.pin && file.traits.is_stamped_by_reads && !std::exchange(file.was_read, true))
        tell_(cache::NoteRead{file.pin});
}

CachedFiles::File CachedFiles::on_content(const cache::FileContent& content) {
    auto entry = fetches_.extract(content.file);
    if (!entry) return nullptr;
    auto& file = entry.mapped();
    file->state = ContentState::unavailable;
    if (!file->is_valid || content.ctime_ns != file->key().ctime_ns || content.data.size() > file->size() ||
        content.data.empty())
        return file;
    file->state = ContentState::idle;
    fill(file, content.data);
    contents_.keep(file->key(), content.data);
    return file;
}

}  // namespace omx
