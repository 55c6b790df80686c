#include "remote/files/contents/new_contents.h"
#include "protocol/security/sha256.h"
#include <algorithm>
#include <bit>
#include <condition_variable>
#include <deque>
#include <fcntl.h>
#include <linux/magic.h>
#include <mutex>
#include <sched.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <thread>

namespace omx {

namespace {

constexpr int kSeals = F_SEAL_SEAL | F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE;
constexpr uint64_t kSmallPageBytes = 4096;
constexpr size_t kPieceBytes = 256u << 10;     // read at once
constexpr size_t kWaitingAtMost = 256;         // each holds a descriptor of the daemon

Status seal(int fd) {
    int present = fcntl(fd, F_GET_SEALS);
    if (present >= 0 && (present & kSeals) == kSeals) return {};
    if (fcntl(fd, F_ADD_SEALS, kSeals) == 0) return {};
    if (errno == EBUSY) return fail("the content to be cached is still mapped writable somewhere: unmap it first");
    if (errno == EPERM) return fail("the content to be cached can't be sealed: make the memfd with MFD_ALLOW_SEALING");
    return fail_errno("sealing the content to be cached");
}

// `take` gets a content piece by piece.
template <class Take> Status read_through(int fd, uint64_t bytes, const std::stop_token& stop, Take take) {
    auto piece = std::make_unique_for_overwrite<std::byte[]>(kPieceBytes);
    for (uint64_t at = 0; at < bytes;) {
        if (stop.stop_requested()) return fail("the node ends");
        auto got = pread(fd, piece.get(), std::min<uint64_t>(kPieceBytes, bytes - at), static_cast<off_t>(at));
        if (got < 0 && errno == EINTR) continue;
        if (got < 0) return fail_errno("reading the content to be cached");
        if (got == 0) return fail("the content to be cached ended early");
        OMX_TRY(take(View(piece.get(), static_cast<size_t>(got)), at));
        at += static_cast<uint64_t>(got);
    }
    return {};
}

// Each piece is also handed to `also`, which thus gets exactly what is hashed, whatever happens to the file meanwhile.
template <class Also>
Result<ContentHash> hash_of(int fd, uint64_t bytes, const std::stop_token& stop, Also also) {
    Sha256 hash;
    OMX_TRY(read_through(fd, bytes, stop, [&](View piece, uint64_t at) -> Status {
        hash.add(piece);
        return also(piece, at);
    }));
    return std::bit_cast<ContentHash>(hash.finish());
}

Result<CachedContent> copy_in_big_pages(const BigPageFiles& files, int fd, uint64_t bytes, const std::stop_token& stop) {
    auto copy = files.make(bytes);
    if (!copy) return std::unexpected(copy.error());
    auto hash = hash_of(fd, bytes, stop, [&](View piece, uint64_t at) -> Status {
        auto put = pwrite(copy->writer.get(), piece.data(), piece.size(), static_cast<off_t>(at));
        return put == static_cast<ssize_t>(piece.size()) ? Status() : fail_errno("no room for a copy in big pages");
    });
    if (!hash) return std::unexpected(hash.error());
    return CachedContent{*hash, std::move(copy->reader)};
}

Result<CachedContent> as_it_is(int fd, uint64_t bytes, const std::stop_token& stop) {
    auto hash = hash_of(fd, bytes, stop, [](View, uint64_t) { return Status(); });
    if (!hash) return std::unexpected(hash.error());
    auto reader = reader_of(fd);
    if (!reader) return fail_errno("opening a content to be cached again, read-only");
    return CachedContent{*hash, std::move(reader)};
}

}  // namespace

Status check_offer(const FileKey& key, int file) {
    // Files of hugetlbfs can't be mapped at every offset a guest may want.
    struct statfs system{};
    struct stat status{};
    if (fstatfs(file, &system) != 0 || system.f_type != TMPFS_MAGIC || fstat(file, &status) != 0 || !S_ISREG(status.st_mode))
        return fail("the content to be cached is not a memfd");
    if (static_cast<uint64_t>(status.st_size) != key.bytes)
        return fail(fmt::format("the content to be cached has {} bytes, its key says {}", status.st_size, key.bytes));
    return {};
}

UniqueFd reader_of(int file) { return UniqueFd(open(fmt::format("/proc/self/fd/{}", file).c_str(), O_RDONLY | O_CLOEXEC)); }

// What its worker could still change counts as what it is when it is copied. What was sealed is safe as it is; a copy is
// quicker to map for all who come later.
Result<CachedContent> take_content(const FileKey& key, int file, uint64_t limit_bytes, const BigPageFiles* big_pages,
                             std::stop_token stop) {
    OMX_TRY(check_offer(key, file));
    auto sealed = seal(file);
    if (!sealed && !big_pages) return std::unexpected(sealed.error());
    auto bytes = key.bytes;
    auto held = std::max(kSmallPageBytes, (bytes + kSmallPageBytes - 1) / kSmallPageBytes * kSmallPageBytes);
    if (held > limit_bytes) return fail("the content to be cached is bigger than the cache may become");
    Result<CachedContent> content = fail("no big pages");
    if (big_pages) content = copy_in_big_pages(*big_pages, file, bytes, stop);
    if (!content && sealed) content = as_it_is(file, bytes, stop);
    if (content) content->held_bytes = held;
    return content;
}

struct NewContents::Impl {
    struct Offer {
        std::string owner;
        FileKey key;
        std::shared_ptr<const UniqueFd> file;
    };

    const uint64_t limit_bytes;
    const std::optional<BigPageFiles> big_pages;
    UniqueFd news{eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
    std::mutex mutex;                       // of both queues
    std::condition_variable_any changed;
    std::deque<Offer> waiting;
    std::vector<Taken> ready;
    std::jthread thread;                    // from the first offer on; ends before the rest

    void work(std::stop_token);
};

void NewContents::Impl::work(std::stop_token stop) {
    // This thread alone, on Linux. With a low priority only it would keep its CPU for milliseconds from whoever wakes.
    sched_param none{};
    sched_setscheduler(0, SCHED_IDLE, &none);
    for (;;) {
        std::unique_lock lock(mutex);
        if (!changed.wait(lock, stop, [&] { return !waiting.empty(); })) return;
        auto offer = std::move(waiting.front());
        waiting.pop_front();
        lock.unlock();
        auto content = take_content(offer.key, offer.file->get(), limit_bytes, big_pages ? &*big_pages : nullptr, stop);
        if (!content) continue;
        lock.lock();
        ready.push_back({std::move(offer.owner), offer.key, std::move(*content), std::move(offer.file)});
        eventfd_write(news.get(), 1);
    }
}

NewContents::NewContents(uint64_t limit_bytes, std::optional<BigPageFiles> files)
    : impl_(new Impl{.limit_bytes = limit_bytes, .big_pages = std::move(files)}) {}
NewContents::~NewContents() = default;
int NewContents::fd() const { return impl_->news.get(); }

void NewContents::add(std::string owner, const FileKey& key, std::shared_ptr<const UniqueFd> file) {
    auto& i = *impl_;
    try {
        if (!i.thread.joinable()) i.thread = std::jthread([&i](std::stop_token stop) { i.work(std::move(stop)); });
    } catch (const std::system_error&) {
        return;                                    // at a limit of processes the node does without this file
    }
    {
        std::lock_guard lock(i.mutex);
        uint64_t bytes = key.bytes;                // which are memory, too, and on a busy machine wait for long
        for (auto& offer : i.waiting) bytes += offer.key.bytes;
        if (i.waiting.size() >= kWaitingAtMost || bytes > i.limit_bytes) return;
        i.waiting.push_back({std::move(owner), key, std::move(file)});
    }
    i.changed.notify_one();
}

std::vector<NewContents::Taken> NewContents::take() {
    std::lock_guard lock(impl_->mutex);
    eventfd_t count;
    eventfd_read(impl_->news.get(), &count);
    return std::exchange(impl_->ready, {});
}

}  // namespace omx
