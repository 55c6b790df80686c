#include "remote/files/contents/contents.h"
#include "remote/base/debug.h"
#include <algorithm>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

namespace omx {
namespace {

constexpr size_t kMemoEntries = 256;                    // and of all together no more bytes than one may have: they are memory

Result<UniqueFd> fresh_memfd() {
    UniqueFd fd(memfd_create("omxsup", MFD_CLOEXEC | MFD_ALLOW_SEALING));
    if (!fd) return fail_errno("memfd_create");
    return fd;
}

// Sealed, and through a descriptor that was opened read-only: a guest can't mprotect its mapping writable and change
// what others map (kernels before 6.7 refuse even read-only shared mappings of a sealed file opened for writing).
Result<UniqueFd> seal(UniqueFd file) {
    constexpr int seals = F_SEAL_WRITE | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL;
    if (fcntl(file.get(), F_ADD_SEALS, seals) < 0) return fail_errno("sealing a memfd");
    UniqueFd reader(open(fmt::format("/proc/self/fd/{}", file.get()).c_str(), O_RDONLY | O_CLOEXEC));
    if (!reader) return fail_errno("opening a memfd read-only");
    return reader;
}

}  // namespace

Contents::Contents(Link& link, std::optional<CacheClient> cache, std::optional<BigPageFiles> big_pages, ReadFromPieces from_pieces)
    : link_(link), cache_(std::move(cache)), big_pages_(std::move(big_pages)), from_pieces_(std::move(from_pieces)) {
    link_.receive_in_place(FrameType::file_data, FileData::kHeadBytes,
                           [this](uint64_t id, View, size_t bytes) { return place_for(id, bytes); });
}

SharedFd Contents::known(const FileKey& key) {
    if (!key.cacheable) return nullptr;
    auto it = std::ranges::find_if(memo_, [&](auto& m) { return m.first.same_content(key); });
    if (it != memo_.end()) {
        std::rotate(it, it + 1, memo_.end());
        return memo_.back().second;
    }
    if (!cache_) return nullptr;
    if (take_offered()) return known(key);
    auto found = cache_->find(key);
    if (!found) {
        OMX_DEBUG("file cache: {}", found.error().what);
        cache_.reset();                                  // the daemon is gone or confused: do without
        return nullptr;
    }
    if (!*found) return nullptr;
    auto shared = std::make_shared<const UniqueFd>(std::move(*found));
    remember(key, shared);
    return shared;
}

SharedFd Contents::use(const FileKey& key) {
    auto file = known(key);
    if (file) note_file(key, file);
    return file;
}

FileBatch Contents::find_small(const FileBatch& wanted) {
    auto found = cache_ && wanted.bytes() ? cache_->find_small(wanted) : FileBatch();
    if (!found) cache_.reset();
    return found ? std::move(*found) : FileBatch();
}

void Contents::store_small(const FileBatch& batch) {
    if (cache_ && !cache_->store_small(batch)) cache_.reset();
}

bool Contents::take_offered() {
    auto offered = cache_->take_offered();
    if (!offered) return false;                          // the next question will say why
    for (auto& [key, file] : *offered) remember(key, std::make_shared<const UniqueFd>(std::move(file)));
    return !offered->empty();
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
    auto file = fresh_file(key.bytes);
    if (!file) return fail_all(fetch, file.error());
    fetch.file = std::move(*file);
    if (key.bytes == 0) return finish(fetch);
    auto id = next_request_++;
    OMX_DEBUG("fetching {} bytes of inode {} as request {}", key.bytes, key.inode, id);
    fetches_.emplace(id, std::move(fetch));
    FileGet get{key.handle, 0, key.bytes};
    if (!from_pieces_ || !from_pieces_(id, key, get)) link_.send(FrameType::file_get, id, get);
}

void Contents::tell() {
    for (auto handle : std::exchange(done_with_, {})) link_.send(FrameType::file_done, 0, FileDone{handle});
}

void Contents::Unmap::operator()(std::byte* memory) const { munmap(memory, bytes); }

// Of its next piece. A write would be one more copy, and the kernel clears the rest of a big page behind each first one. Small pages
// cost more by faults than that. Populated first: then a lack of memory is an error here, and on_data says so.
std::span<std::byte> Contents::place_for(uint64_t request, size_t bytes) {
    constexpr uint64_t kBigPage = 2 << 20, kPage = 4096;
    auto it = fetches_.find(request);
    if (it == fetches_.end()) return {};
    auto& f = it->second;
    if (!f.file.reader || f.key.bytes < kBigPage || bytes > f.key.bytes - f.received || f.received % kPage) return {};
    if (!f.mapped) {
        void* memory = mmap(nullptr, f.key.bytes, PROT_READ | PROT_WRITE, MAP_SHARED, f.file.writer.get(), 0);
        if (memory == MAP_FAILED) return {};
        madvise(memory, f.key.bytes, MADV_DONTFORK);
        f.mapped = {static_cast<std::byte*>(memory), Unmap{f.key.bytes}};
    }
    std::span place(f.mapped.get() + f.received, bytes);
    return madvise(place.data(), bytes, MADV_POPULATE_WRITE) == 0 ? place : std::span<std::byte>();
}

Status Contents::on_data(uint64_t request, const FileData& data) {
    auto it = fetches_.find(request);
    if (it == fetches_.end()) return {};                                     // given up meanwhile
    auto& f = it->second;
    if (data.handle != f.key.handle || data.offset != f.received || data.data.size() > f.key.bytes - f.received)
        return fail("home sent a piece of a file that nobody asked for");
    bool failed = data.error != 0;
    Error why =
        failed ? Error{fmt::format("home can't read the file: {}", std::strerror(data.error)), data.error} : Error{};
    bool is_there = f.mapped && data.data.data() == f.mapped.get() + f.received;
    errno = ENOSPC;                                                          // of a write that is short
    if (!failed && !is_there &&
        pwrite(f.file.writer.get(), data.data.data(), data.data.size(), static_cast<off_t>(f.received)) != std::ssize(data.data)) {
        failed = true;
        why = {fmt::format("this node has no room for a file of {} bytes: {}", f.key.bytes, std::strerror(errno)),
               errno};
    }
    f.received += data.data.size();
    if (!failed && !data.last) return {};
    auto fetch = std::move(f);
    fetches_.erase(it);
    if (failed) fail_all(fetch, why);
    else finish(fetch);
    return {};
}

void Contents::finish(Fetch& f) {
    f.mapped.reset();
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

// A memfd has no reader before it is sealed.
Result<BigPageFiles::File> Contents::fresh_file(uint64_t bytes) const {
    if (big_pages_)
        if (auto file = big_pages_->make(bytes)) return file;
    auto file = fresh_memfd();
    if (!file) return std::unexpected(file.error());
    return BigPageFiles::File{.writer = std::move(*file), .reader = {}};
}

// A file that turned out shorter than its key says has changed since: it is used as it came, but never found again.
// Nobody waits for the cache, which makes of it what it can: hashing takes as long as a fast network.
Result<SharedFd> Contents::sealed(const FileKey& key, BigPageFiles::File file, bool complete) {
    auto reader = file.reader ? std::move(file.reader) : seal(std::move(file.writer));
    if (!reader) return std::unexpected(reader.error());
    auto shared = std::make_shared<const UniqueFd>(std::move(*reader));
    if (!key.cacheable || !complete) return shared;
    if (cache_ && !cache_->store(key, *shared)) cache_.reset();      // the daemon is gone: do without
    remember(key, shared);
    return shared;
}

Result<UniqueFd> sealed_zeroes(uint64_t bytes) {
    auto file = fresh_memfd();
    if (!file) return file;
    if (ftruncate(file->get(), static_cast<off_t>(bytes)) < 0) return fail_errno("a memfd of zeroes");
    return seal(std::move(*file));
}

}  // namespace omx
