#include "remote/files/contents/content_cache.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <algorithm>

#include "protocol/transport/descriptor_message.h"
#include "remote/files/contents/cache_connection.h"
#include "remote/files/contents/memory_file.h"

namespace omx {
namespace {

// The daemon needs most of its descriptors for other things.
size_t descriptors_for_contents() {
    constexpr size_t kFewest = 16, kMost = 4096;
    rlimit limit{};
    getrlimit(RLIMIT_NOFILE, &limit);
    return std::clamp<size_t>(limit.rlim_cur / 4, kFewest, kMost);
}

uint64_t memory_of(const pieces::ContentId& content) {
    constexpr uint64_t kSmallPage = 4096;
    return std::max(kSmallPage, (content.bytes + kSmallPage - 1) / kSmallPage * kSmallPage);
}

// Nobody can change such a file, no call on it waits, and a guest can map it at any offset.
bool is_sealed_memory(int file, uint64_t bytes) {
    const int seals = fcntl(file, F_GET_SEALS);
    struct statfs system{};
    struct stat facts{};
    return seals >= 0 && (seals & MemoryFile::kSeals) == MemoryFile::kSeals && fstatfs(file, &system) == 0 &&
           system.f_type == TMPFS_MAGIC && fstat(file, &facts) == 0 && std::cmp_equal(facts.st_size, bytes);
}

}  // namespace

ContentCache::ContentCache(uint64_t limit_bytes)
    : limit_bytes_(limit_bytes), max_entries_(descriptors_for_contents()) {}

// Each worker gets an open file of its own, so that no offset is shared.
UniqueFd ContentCache::find(const Key& key) {
    auto found = index_.find(key);
    if (found == index_.end()) return {};
    auto entry = found->second;
    entries_.splice(entries_.end(), entries_, entry);
    UniqueFd file(open(fmt::format("/proc/self/fd/{}", entry->file.get()).c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) drop(entry);  // Its maker may have taken the permissions away.
    return file;
}

void ContentCache::store(const Key& key, UniqueFd file) {
    const auto& content = key.second;
    if (index_.contains(key) || !is_sealed_memory(file.get(), content.bytes) || memory_of(content) > limit_bytes_)
        return;
    while (held_bytes_ + memory_of(content) > limit_bytes_ || entries_.size() >= max_entries_) drop(next_to_drop());
    held_bytes_ += memory_of(content);
    index_[key] = entries_.insert(entries_.end(), {key, std::move(file)});
}

// The user with the greatest share of the bytes or descriptors gives way, so that nobody can empty the cache for
// others.
ContentCache::Entries::iterator ContentCache::next_to_drop() {
    auto user_of = [](const Entry& entry) {
        const std::string_view owner = entry.key.first;
        return owner.substr(0, owner.find('@'));
    };
    std::map<std::string_view, uint64_t> shares;
    for (const auto& entry : entries_)
        shares[user_of(entry)] += entries_.size() >= max_entries_ ? 1 : memory_of(entry.key.second);
    const auto greatest = std::ranges::max_element(shares, {}, [](const auto& share) { return share.second; });
    return std::ranges::find(entries_, greatest->first, user_of);
}

void ContentCache::drop(Entries::iterator entry) {
    OMX_CHECK(entry != entries_.end(), "dropping a cached file");
    held_bytes_ -= memory_of(entry->key.second);
    index_.erase(entry->key);
    entries_.erase(entry);
}

bool ContentCache::serve(int socket, const std::string& owner, const std::function<void(UniqueFd)>& to_pieces) {
    if (pollfd ready{.fd = socket, .events = POLLIN}; poll(&ready, 1, 0) <= 0) return true;
    auto message = receive_message(socket);
    auto request = message ? from_bytes<CacheRequest>(message->data) : std::nullopt;
    if (!request) return false;
    // The descriptor is missing if the daemon has none to spare.
    auto passed = message->descriptors.empty() ? UniqueFd() : std::move(message->descriptors.front());
    switch (request->operation) {
        case CacheRequest::Operation::find: {
            const auto file = find({owner, request->content});
            const int number = file.get();
            return send_message(socket, std::array{std::byte{}}, std::span(&number, file ? 1 : 0)).has_value();
        }
        case CacheRequest::Operation::store:
            store({owner, request->content}, std::move(passed));
            return true;
        case CacheRequest::Operation::connect_to_pieces:
            if (passed) to_pieces(std::move(passed));
            return true;
    }
    return false;
}

}  // namespace omx
