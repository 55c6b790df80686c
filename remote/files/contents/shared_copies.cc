#include "remote/files/contents/shared_copies.h"
#include "loader/dump/guest_capture.h"
#include "loader/os/memory_left.h"
#include <algorithm>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

namespace omx {

SharedCopies::File::~File() {
    if (memory) munmap(const_cast<std::byte*>(memory), mapped_bytes());
}

const SharedCopies::File* SharedCopies::find(uint64_t handle) const {
    auto it = files_.find(handle);
    return it == files_.end() ? nullptr : it->second.get();
}

const SharedCopies::File* SharedCopies::of_inode(uint64_t inode) const {
    auto it = std::ranges::find_if(files_, [&](auto& f) { return f.second->inode == inode; });
    return it == files_.end() ? nullptr : it->second.get();
}

// Ours is a read-only mapping through a read-only descriptor: no word in whether the memfd can be sealed.
Status SharedCopies::make_memfd(File& f, View content) {
    auto [memfd, reader] = OMX_VALUE(MemoryFile::make(kSharedFileName, f.key.bytes));
    struct stat st;
    if (pwrite(memfd.get(), content.data(), content.size(), 0) != std::ssize(content) || fstat(memfd.get(), &st) < 0)
        return fail_errno("a memfd for a file mapped shared");
    void* p = mmap(nullptr, f.mapped_bytes(), PROT_READ, MAP_SHARED, reader.get(), 0);
    if (p == MAP_FAILED) return fail_errno("mmap of a memfd");
    f.memory = static_cast<const std::byte*>(p);
    f.inode = st.st_ino;
    f.memfd = std::make_shared<const UniqueFd>(std::move(memfd));
    f.reader = std::make_shared<const UniqueFd>(std::move(reader));
    f.twin = Twin(content);
    return {};
}

Result<SharedCopies::File*> SharedCopies::take(const FileKey& key, const SharedGrant& grant) {
    auto& f = files_[key.handle];
    if (!f) {
        f = std::make_unique<File>();
        f->key = key;
        f->number = grant.number;
        f->filled = grant.content.size();
        auto made = f->filled == key.bytes ? Status() : begin_large(*f);
        if (made) made = make_memfd(*f, grant.content);
        if (!made) {
            f->grants = grant.grant;
            done(key.handle);
            return std::unexpected(made.error());
        }
    }
    f->grants = grant.grant;
    (grant.writable ? f->writable : f->readable) = true;
    return f.get();
}

// The content, its twin, and changes on their way home may each take the whole size.
Status SharedCopies::begin_large(File& f) {
    uint64_t bytes = 0;
    for (auto& [handle, each] : files_) bytes += each->key.bytes;
    if (f.filled || f.key.bytes <= kMaxSharedBytes) return fail("home sent a part of a shared file");
    if (std::max(bytes, f.key.bytes) > memory_status(HomePid(getpid())).available / 3)
        return fail("a shared mapping needs three times its size on a node, and this one has less memory");
    f.large = OMX_VALUE(LargeTwin::make(f.key.bytes));
    ask_for_content(f);
    return {};
}

void SharedCopies::ask_for_content(const File& f) {
    link_.send(FrameType::mapping, 0, to_bytes(mapping::FromNode(mapping::Fill{f.key.handle, f.filled})));
}

bool SharedCopies::on_content(const mapping::Filling& content) {
    auto it = files_.find(content.handle);
    if (it == files_.end() || !it->second->large || it->second->filled != content.offset) return true;       // for a former copy
    auto& f = *it->second;
    uint64_t left = f.key.bytes - f.filled, at = f.filled + content.zeroes;
    if (content.zeroes > left || content.data.size() > left - content.zeroes) return false;
    f.filled = at + content.data.size();
    if (f.filled < f.key.bytes) ask_for_content(f);
    if (!content.data.empty() && !store(f, at, content.data)) return false;
    f.large->agree(at, content.data);
    if (f.filled == f.key.bytes)
        for (auto& then : std::exchange(f.waiting, {})) then();
    return true;
}

void SharedCopies::when_filled(uint64_t handle, std::function<void()> then) {
    auto it = files_.find(handle);
    if (it == files_.end() || it->second->filled == it->second->key.bytes) then();
    else it->second->waiting.push_back(std::move(then));
}

bool SharedCopies::has_large() const {
    return std::ranges::any_of(files_, [](auto& f) { return f.second->large && f.second->writable; });
}

void SharedCopies::tell_large() {
    for (auto& [handle, f] : files_) tell_large(*f);
}

// It waits for the link, since guests can store much faster than that sends.
void SharedCopies::tell_large(File& f) {
    constexpr size_t kFrameBytes = 4 << 20;
    constexpr int kPatienceMs = 10'000;
    if (!f.large || !f.writable || f.filled < f.key.bytes) return;
    Bytes body;
    bool is_flowing = true;
    auto send = [&] {
        if (is_flowing && link_.queued_bytes() > kFrameBytes) is_flowing = link_.flush(kPatienceMs).has_value();
        link_.send(FrameType::mapping, 0, View(body));
        body.clear();
    };
    f.large->take(f.memory, f.reader->get(), [&](mapping::Stores stores) {
        stores.handle = f.key.handle;
        codec::append<mapping::FromNode>(body, stores);
        if (body.size() >= kFrameBytes) send();
    });
    if (!body.empty()) send();
}

bool SharedCopies::tell() {
    bool any = false;
    for (auto& [handle, f] : files_) any |= f->writable && tell(*f);
    return any;
}

// What guests go on writing while it is read may be a mixture that never was. Read twice the same it was all there at
// one moment; who never stops for that long gets no better than other readers of his file.
bool SharedCopies::tell(File& f) {
    constexpr int kMostLooks = 8;
    if (f.large || f.twin.same(f.memory)) return false;
    Bytes now(f.twin.size());
    for (int looks = 0; looks < kMostLooks; looks++) {
        std::memcpy(now.data(), f.memory, now.size());
        if (std::memcmp(now.data(), f.memory, now.size()) == 0) break;
    }
    SharedFrame news{.handle = f.key.handle, .number = f.number, .bytes = 0, .changes = f.twin.take(View(now))};
    if (news.changes.empty()) return false;
    link_.send(FrameType::shared, 0, news);
    return true;
}

Status SharedCopies::store(const File& f, size_t offset, View data) {
    if (pwrite(f.memfd->get(), data.data(), data.size(), static_cast<off_t>(offset)) < 0)
        return fail_errno("a memfd for a file mapped shared");
    return {};
}

// What a guest has changed and home hasn't been told yet stays as it is here, and home will hear of it.
Status SharedCopies::on_changes(const SharedFrame& news) {
    auto it = files_.find(news.handle);
    if (it == files_.end()) return {};                      // nobody has it any more, and home will hear of that
    auto& f = *it->second;
    if (f.large) return fail("home changed a large shared file");
    if (news.bytes != f.twin.size()) {
        if (ftruncate(f.memfd->get(), static_cast<off_t>(news.bytes)) < 0) return fail_errno("a memfd for a file mapped shared");
        f.twin.resize(news.bytes);
    }
    for (auto& c : news.changes) {
        if (c.offset + c.data.size() > f.twin.size()) return fail("home changed a shared file beyond its end");
        for (size_t from = 0, end; from < c.data.size(); from = end + 1) {
            auto ours = [&](size_t i) { return f.memory[c.offset + i] != f.twin.bytes()[c.offset + i]; };
            for (end = from; end < c.data.size() && !ours(end);) end++;
            if (end > from) OMX_TRY(store(f, c.offset + from, c.data.subspan(from, end - from)));
        }
        f.twin.agree(c);
    }
    f.number = news.number;
    return {};
}

bool SharedCopies::sealed_off(const File& f) { return fcntl(f.memfd->get(), F_ADD_SEALS, F_SEAL_WRITE) == 0; }

void SharedCopies::done(uint64_t handle) {
    auto it = files_.find(handle);
    if (it == files_.end()) return;
    if (it->second->writable) tell(*it->second), tell_large(*it->second);
    link_.send(FrameType::shared_done, 0, SharedDone{handle, it->second->grants});
    files_.erase(it);
}

}  // namespace omx
