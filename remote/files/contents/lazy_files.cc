#include "remote/files/contents/lazy_files.h"
#include "loader/os/memory_left.h"
#include "remote/files/contents/memory_file.h"
#include <algorithm>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace omx {
namespace {

constexpr uint64_t kPageBytes = 4096;
// A probe costs one small read. Who reads on gets twice as much each time, until a request's way is short against the
// time that its bytes take.
constexpr uint64_t kFirstWindow = 64 << 10, kLastWindow = 8 << 20;
constexpr size_t kStreams = 8;

uint64_t page_up(uint64_t at) { return (at + kPageBytes - 1) & ~(kPageBytes - 1); }

// Less than a sixteenth is to be had.
bool memory_is_short() {
    auto memory = memory_status(HomePid(getpid()));
    return memory.available < memory.total / 16;
}

}  // namespace

LazyFile::LazyFile(LazyFiles& files, const FileKey& key, UniqueFd memfd, UniqueFd reader)
    : files_(files), key_(key), memfd_(std::move(memfd)), reader_(std::move(reader)), size_(key.bytes) {
    struct stat s{};
    if (fstat(memfd_.get(), &s) == 0) device_ = s.st_dev, inode_ = s.st_ino;
}

LazyFile::~LazyFile() {
    std::erase_if(files_.pieces_, [&](auto& piece) {
        if (piece.file == this) files_.bytes_ -= piece.end - piece.from;
        return piece.file == this;
    });
    files_.link_.send(FrameType::file_done, 0, FileDone{key_.handle});
}

uint64_t LazyFile::hole_from(uint64_t at) const {
    if (at >= size_) return size_;
    auto hole = lseek(memfd_.get(), static_cast<off_t>(at), SEEK_HOLE);
    return hole < 0 ? size_ : std::min(static_cast<uint64_t>(hole), size_);
}

bool LazyFile::here(uint64_t from, uint64_t end) const {
    end = std::min(end, size_);
    return from >= end || hole_from(from) >= end;
}

void LazyFile::want(uint64_t from, uint64_t end, Done done) {
    if (here(from, end)) return done({});
    waiters_.push_back({from, std::min(end, size_), std::move(done)});
    ask(from, std::min(end, size_));
}

void LazyFile::ask(uint64_t from, uint64_t end) {
    for (uint64_t at = hole_from(from); at < end; at = hole_from(at)) {
        if (auto coming = request_within(at, at + 1)) {
            at = coming->end;
            continue;
        }
        auto begin = begin_of_request(at), stop = end_of_request(at, begin, end);
        auto id = ++last_request_;
        requests_.emplace(id, Request{begin, stop});
        files_.read_(key_, begin, stop, [weak = weak_from_this(), id](const FilePart& part) {
            if (auto file = weak.lock()) file->on_part(id, part);
        });
        at = stop;
    }
}

const LazyFile::Request* LazyFile::request_within(uint64_t from, uint64_t end) const {
    for (auto& [id, r] : requests_)
        if (r.at < end && r.end > from) return &r;
    return nullptr;
}

// A little ahead of the hole's first wanted page, if that is missing as well and not on its way.
uint64_t LazyFile::begin_of_request(uint64_t hole) const {
    uint64_t begin = hole & ~(kFirstWindow - 1);
    if (request_within(begin, hole) || hole_from(begin) != begin) return hole;
    auto data = lseek(memfd_.get(), static_cast<off_t>(begin), SEEK_DATA);       // ENXIO: none up to the end
    return data >= 0 && static_cast<uint64_t>(data) < hole ? hole : begin;
}

uint64_t LazyFile::end_of_request(uint64_t hole, uint64_t begin, uint64_t wanted) {
    uint64_t end = std::min(std::max(page_up(wanted), begin + window_at(hole)), size_);
    auto data = lseek(memfd_.get(), static_cast<off_t>(hole), SEEK_DATA);
    if (data >= 0) end = std::min(end, static_cast<uint64_t>(data));
    for (auto& [id, r] : requests_)
        if (r.at > hole) end = std::min(end, r.at);
    if (!streams_.empty()) streams_.back().next = end;
    return end;
}

uint64_t LazyFile::window_at(uint64_t at) {
    auto it = std::ranges::find_if(streams_, [&](auto& s) { return s.next <= at && at < s.next + kFirstWindow; });
    if (it == streams_.end()) {
        if (streams_.size() >= kStreams) streams_.erase(streams_.begin());
        streams_.push_back({.next = 0, .window = kFirstWindow});
        return kFirstWindow;
    }
    std::rotate(it, it + 1, streams_.end());
    auto& window = streams_.back().window;
    return window = std::min(window * 2, kLastWindow);
}

Status LazyFile::put(const FilePart& part) {
    if (part.error) return fail(fmt::format("home can't read a mapped file: {}", std::strerror(part.error)));
    if (pwrite(memfd_.get(), part.data.data(), part.data.size(), static_cast<off_t>(part.offset)) != std::ssize(part.data))
        return fail_errno(fmt::format("this node has no room for {} bytes of a mapped file", part.data.size()));
    files_.note({this, part.offset, page_up(part.offset + part.data.size())});
    return {};
}

void LazyFile::on_part(uint64_t request, const FilePart& part) {
    auto it = requests_.find(request);
    if (it == requests_.end()) return;                                 // an earlier part has failed
    auto stored = put(part);
    it->second.at += part.data.size();
    auto [at, end] = it->second;
    // It ends earlier now. Who touches what is behind the end, or did so long ago, gets SIGBUS as natively.
    if (stored && part.is_last && at < end && at < size_ && ftruncate(memfd_.get(), static_cast<off_t>(at)) == 0) size_ = at;
    if (part.is_last || !stored) requests_.erase(it);
    tell_waiters(stored, part.offset, end);
}

// Who waits needs all that he has asked for at once.
bool LazyFile::is_needed(uint64_t from, uint64_t end) const {
    return keeps_all_ || std::ranges::any_of(waiters_, [&](auto& w) { return w.from < end && w.end > from; });
}

void LazyFile::tell_waiters(const Status& how, uint64_t from, uint64_t end) {
    std::vector<Waiter> ready;
    std::erase_if(waiters_, [&](Waiter& w) {
        bool over = how ? here(w.from, w.end) : w.from < end && w.end > from;
        if (over) ready.push_back(std::move(w));
        return over;
    });
    for (auto& w : ready) w.done(how);
}

Result<std::shared_ptr<LazyFile>> LazyFiles::open(const FileKey& key) {
    std::erase_if(files_, [](auto& f) { return f.expired(); });
    for (auto& known : files_) {
        auto file = known.lock();
        if (!key.cacheable || !file->key_.cacheable || !file->key_.same_content(key)) continue;
        link_.send(FrameType::file_done, 0, FileDone{key.handle});
        return file;
    }
    auto [memfd, reader] = OMX_VALUE(MemoryFile::make("omxsup-lazy", key.bytes));
    auto file = std::make_shared<LazyFile>(*this, key, std::move(memfd), std::move(reader));
    files_.push_back(file);
    return file;
}

const FileKey* LazyFiles::file_of(uint64_t inode) const {
    for (auto& known : files_)
        if (auto file = known.lock(); file && file->inode_ == inode) return &file->key_;
    return nullptr;
}

void LazyFiles::note(Piece piece) {
    constexpr uint64_t kLookEvery = 32 << 20, kLeast = 256 << 20;
    uint64_t bytes = piece.end - piece.from;
    if (bytes == 0) return;
    drop_down_to(most_bytes_ - std::min(most_bytes_, bytes));
    if ((bytes_since_look_ += bytes) >= kLookEvery) {
        bytes_since_look_ = 0;
        if (bytes_ > kLeast && memory_is_short()) drop_down_to(std::max(kLeast, bytes_ - 4 * kLookEvery));
    }
    pieces_.push_back(piece);
    bytes_ += bytes;
}

// Pages that a guest has written to are its own, and stay (unmap_mapping_range() without even_cows).
void LazyFiles::drop_down_to(uint64_t bytes) {
    for (auto left = pieces_.size(); left > 0 && bytes_ > bytes; left--) {
        auto [file, from, end] = pieces_.front();
        pieces_.pop_front();
        if (file->is_needed(from, end)) {
            if (!file->keeps_all_) pieces_.push_back({file, from, end});
            else bytes_ -= end - from;                                 // it is memory like any other now
            continue;
        }
        fallocate(file->memfd_.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, static_cast<off_t>(from), static_cast<off_t>(end - from));
        bytes_ -= end - from;
    }
}

}  // namespace omx
