#include "remote/delegation/written_files.h"

#include "loader/pages/page_digests.h"

namespace omx {

void WrittenFiles::begin(FileId id) {
    drop(id);
    if (files_.size() == kMaxFiles) drop(files_.back().id);
    files_.push_front({id, {}});
}

void WrittenFiles::append(FileId id, View data) {
    auto file = std::ranges::find(files_, id, &File::id);
    if (file == files_.end()) return;
    if (file->content.size() + data.size() > delegation::kMaxKeptFileBytes) return drop(id);
    file->content.insert(file->content.end(), data.begin(), data.end());
    for (bytes_ += data.size(); bytes_ > kMaxBytes;) drop(files_.back().id);
}

View WrittenFiles::find(FileId id, const delegation::Digest& digest) const {
    auto file = std::ranges::find(files_, id, &File::id);
    bool matches = file != files_.end() && digest != delegation::Digest() && digest_of(file->content) == digest;
    return matches ? View(file->content) : View();
}

delegation::Digest WrittenFiles::digest_of(View content) {
    static const PageDigests digests(DigestSeed{});
    return digests.digest_of(content);
}

void WrittenFiles::drop(FileId id) {
    auto file = std::ranges::find(files_, id, &File::id);
    if (file == files_.end()) return;
    bytes_ -= file->content.size();
    files_.erase(file);
}

}  // namespace omx
