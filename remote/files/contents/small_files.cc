#include "remote/files/contents/small_files.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>

namespace omx {

namespace {
// An entry's keys and nodes take about this much besides its content.
constexpr uint64_t kEntryBytes = 512;
}  // namespace

void FileBatch::add(const FileKey& key, View content) {
    Writer out(body_);
    key.encode(out);
    out.bytes(content);
}

bool FileBatch::for_each(const std::function<void(const FileKey&, View)>& take) const {
    for (Reader in(body_); in.left() > 0;) {
        auto key = FileKey::read(in);
        auto content = in.bytes();
        if (!in.ok()) return false;
        take(key, content);
    }
    return true;
}

UniqueFd FileBatch::to_file() const {
    UniqueFd file(memfd_create("omxsup-batch", MFD_CLOEXEC));
    return file && write(file.get(), body_.data(), body_.size()) == std::ssize(body_) ? std::move(file) : UniqueFd();
}

FileBatch FileBatch::from_file(int fd) {
    FileBatch batch;
    struct stat facts{};
    // Only files in memory have seals.
    if (fcntl(fd, F_GET_SEALS) < 0 || fstat(fd, &facts) < 0 || std::cmp_greater(facts.st_size, kMaxBytes)) return batch;
    batch.body_.resize(static_cast<size_t>(facts.st_size));
    if (pread(fd, batch.body_.data(), batch.body_.size(), 0) != facts.st_size) batch.body_.clear();
    return batch;
}

SmallFiles::Key SmallFiles::key_of(const std::string& owner, const FileKey& key) {
    return {owner, key.device, key.inode, key.bytes, key.mtime_ns, key.ctime_ns};
}

// The user with the greatest share gives way, so that nobody can empty the cache for others.
void SmallFiles::evict_one() {
    auto greatest = std::ranges::max_element(shares_, {}, [](auto& each) { return each.second.bytes; });
    auto& [files, bytes] = greatest->second;
    auto freed = files.back().content.size() + kEntryBytes;
    bytes -= freed, held_bytes_ -= freed;
    index_.erase(files.back().key);
    files.pop_back();
    if (files.empty()) shares_.erase(greatest);
}

void SmallFiles::store(const std::string& owner, const FileBatch& batch) {
    batch.for_each([&](const FileKey& file, View content) {
        auto key = key_of(owner, file);
        if (!file.cacheable || content.size() != file.bytes || index_.contains(key)) return;
        auto& share = share_of(owner);
        share.files.push_front({key, Bytes(content.begin(), content.end())});
        index_.emplace(std::move(key), share.files.begin());
        share.bytes += content.size() + kEntryBytes, held_bytes_ += content.size() + kEntryBytes;
        while (held_bytes_ > limit_bytes_) evict_one();
    });
}

FileBatch SmallFiles::find(const std::string& owner, const FileBatch& wanted) {
    FileBatch found;
    wanted.for_each([&](const FileKey& file, View) {
        auto known = index_.find(key_of(owner, file));
        if (known == index_.end() || found.bytes() + file.bytes + kEntryBytes > FileBatch::kMaxBytes) return;
        auto& files = share_of(owner).files;
        files.splice(files.begin(), files, known->second);
        found.add(file, known->second->content);
    });
    return found;
}

}  // namespace omx
