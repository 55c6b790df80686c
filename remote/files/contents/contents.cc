#include "remote/files/contents/contents.h"
#include <algorithm>
#include <sys/stat.h>

namespace omx {
namespace {

constexpr size_t kMemoEntries = 256;                    // and of all together no more bytes than one may have: they are memory
constexpr const char* kContentName = "omxsup";

}  // namespace

SharedFd Contents::known(const FileKey& key) {
    if (!key.cacheable) return nullptr;
    auto it = std::ranges::find_if(memo_, [&](auto& m) { return m.first.same_content(key); });
    if (it != memo_.end()) {
        std::rotate(it, it + 1, memo_.end());
        return memo_.back().second;
    }
    auto found = cache_ ? cache_->find(key) : UniqueFd();
    if (!found) return nullptr;
    auto shared = std::make_shared<const UniqueFd>(std::move(found));
    remember(key, shared);
    return shared;
}

SharedFd Contents::use(const FileKey& key) {
    auto file = known(key);
    if (file) note_file(key, file);
    return file;
}

void Contents::keep(const FileKey& key, View content) {
    if (!key.cacheable || content.size() != key.bytes) return;
    auto file = MemoryFile::make(kContentName, 0);
    if (file && write(file->writer.get(), content.data(), content.size()) == std::ssize(content))
        std::ignore = sealed(key, std::move(*file), true);
}

void Contents::remember(const FileKey& key, SharedFd file) {
    uint64_t bytes = key.bytes;
    auto fits = [&](auto& m) { return (bytes += m.first.bytes) <= kMaxFileBytes; };
    memo_.erase(memo_.begin(), std::find_if_not(memo_.rbegin(), memo_.rend(), fits).base());
    if (memo_.size() >= kMemoEntries) memo_.erase(memo_.begin());
    memo_.emplace_back(key, std::move(file));
}

const FileKey* Contents::file_of(FileId id) const {
    auto it = by_file_.find(id);
    return it == by_file_.end() ? nullptr : &it->second;
}

void Contents::note_file(const FileKey& key, const SharedFd& file) {
    struct stat st;
    if (fstat(file->get(), &st) == 0) by_file_.insert_or_assign(FileId{st.st_dev, st.st_ino}, key);
}

void Contents::want(const FileKey& key, Done done) {
    if (auto file = use(key)) {
        not_wanted(key);
        return done(std::move(file));
    }
    for (auto& [id, f] : fetches_) {
        if (!key.cacheable || !f.key.cacheable || !f.key.same_content(key)) continue;
        not_wanted(key);
        f.waiting.push_back(std::move(done));
        return;
    }
    Fetch fetch{.key = key, .file = {}, .received = 0, .waiting = {}};
    fetch.waiting.push_back(std::move(done));
    if (key.bytes > kMaxFileBytes)
        return fail_all(fetch, {fmt::format("the file has {:.1f} GiB, and more than {} can't be fetched for a mapping",
                                            static_cast<double>(key.bytes) / (1 << 30), kMaxFileBytes >> 30), EFBIG});
    auto file = MemoryFile::make(kContentName, 0);
    if (!file) return fail_all(fetch, file.error());
    fetch.file = std::move(*file);
    if (key.bytes == 0) return finish(fetch);
    auto id = next_request_++;
    fetches_.emplace(id, std::move(fetch));
    read_(key, 0, key.bytes, std::bind_front(&Contents::on_part, this, id));
}

void Contents::tell() {
    for (auto handle : std::exchange(done_with_, {})) link_.send(FrameType::file_done, 0, FileDone{handle});
}

void Contents::on_part(uint64_t request, const FilePart& part) {
    auto it = fetches_.find(request);
    if (it == fetches_.end()) return;                                        // given up meanwhile
    auto& f = it->second;
    std::optional<Error> error;
    errno = ENOSPC;                                                          // of a write that is short
    if (part.error)
        error = Error{fmt::format("home can't read the file: {}", std::strerror(part.error)), part.error};
    else if (pwrite(f.file.writer.get(), part.data.data(), part.data.size(), static_cast<off_t>(part.offset)) != std::ssize(part.data))
        error = fail_errno(fmt::format("this node has no room for a file of {} bytes", f.key.bytes)).error();
    f.received += part.data.size();
    if (!error && !part.is_last) return;
    auto fetch = std::move(f);
    fetches_.erase(it);
    if (error) fail_all(fetch, *error);
    else finish(fetch);
}

void Contents::finish(Fetch& f) {
    auto file = sealed(f.key, std::move(f.file), f.received == f.key.bytes);
    if (!file) return fail_all(f, file.error());
    link_.send(FrameType::file_done, 0, FileDone{f.key.handle});
    note_file(f.key, *file);
    for (auto& done : f.waiting) done(*file);
}

void Contents::fail_all(Fetch& f, const Error& why) {
    link_.send(FrameType::file_done, 0, FileDone{f.key.handle});
    for (auto& done : f.waiting) done(std::unexpected(why));
}

// A file that turned out shorter than its key says has changed since: it is used as it came, but never found again.
Result<SharedFd> Contents::sealed(const FileKey& key, MemoryFile file, bool complete) {
    OMX_TRY(file.seal());
    auto shared = std::make_shared<const UniqueFd>(std::move(file.reader));
    if (!key.cacheable || !complete) return shared;
    if (cache_) cache_->store(key, shared->get());
    remember(key, shared);
    return shared;
}

Result<UniqueFd> sealed_zeroes(uint64_t bytes) {
    auto file = OMX_VALUE(MemoryFile::make(kContentName, bytes));
    OMX_TRY(file.seal());
    return std::move(file.reader);
}

}  // namespace omx
