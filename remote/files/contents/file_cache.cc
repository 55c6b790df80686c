// The daemon's side of the file cache: which contents there are, and whose files have them.
#include "remote/files/contents/file_cache.h"
#include "remote/files/contents/cache_socket.h"
#include <algorithm>
#include <compare>
#include <fcntl.h>
#include <list>
#include <map>
#include <ranges>
#include <sys/resource.h>
#include <sys/socket.h>

namespace omx {

namespace {

constexpr size_t kMaxIdentities = 65536;       // some 150 bytes each; a worker may name as many as it likes
constexpr size_t kMaxContents = 4096;          // each holds a descriptor of the daemon
constexpr size_t kLastUsed = 64, kOffered = 16;

// Which file of which user of which home, in which state: equal ones have equal contents.
struct Identity {
    std::string owner;
    uint64_t device = 0, inode = 0, bytes = 0;
    int64_t mtime_ns = 0, ctime_ns = 0;
    auto operator<=>(const Identity&) const = default;

    static Identity of(const std::string& owner, const FileKey& k) {
        return {owner, k.device, k.inode, k.bytes, k.mtime_ns, k.ctime_ns};
    }
};

// Equal contents of two users are kept apart, because a shared page would tell each of them what the other one runs.
struct ContentKey {
    std::string user;
    ContentHash hash{};
    auto operator<=>(const ContentKey&) const = default;

    static ContentKey of(const std::string& owner, const ContentHash& hash) { return {owner.substr(0, owner.find('@')), hash}; }
};

struct UsersContent : CachedContent {
    std::string user;
};

// The daemon needs descriptors for more than this: at most a quarter of what it may have.
size_t content_limit() {
    rlimit files{};
    if (getrlimit(RLIMIT_NOFILE, &files) != 0) return 64;
    return std::clamp<size_t>(files.rlim_cur / 4, 16, kMaxContents);
}

}  // namespace

struct FileCache::Impl {
    const uint64_t limit_bytes;
    const size_t max_contents = content_limit();
    uint64_t held_bytes = 0;
    std::list<UsersContent> contents;                              // most recently used first
    std::map<ContentKey, std::list<UsersContent>::iterator> by_hash;
    std::map<Identity, ContentHash> by_identity;              // may name contents that have been dropped since
    std::list<std::map<Identity, ContentHash>::iterator> oldest;   // identities in the order they came
    std::vector<Identity> last_used;                          // the last one at the end
    NewContents new_contents;
    SmallFiles small_files{limit_bytes / 4};                  // their bytes count as held, too
    std::map<Identity, std::weak_ptr<const UniqueFd>> waiting;     // what that has been given

    Impl(uint64_t limit, std::optional<BigPageFiles> files) : limit_bytes(limit), new_contents(limit, std::move(files)) {}
    UniqueFd find(const Identity&);
    void add(const std::string& owner, const FileKey&, UniqueFd);
    void store(NewContents::Taken);
    UniqueFd use(std::list<UsersContent>::iterator);
    void drop(std::list<UsersContent>::iterator);
    std::list<UsersContent>::iterator next_to_drop();
    void remember(Identity, const ContentHash&);
    void note_use(const Identity&);
};

void FileCache::Impl::drop(std::list<UsersContent>::iterator content) {
    held_bytes -= content->held_bytes;
    by_hash.erase({content->user, content->hash});
    contents.erase(content);
}

// Hands a content out and makes it the most recent. A worker may have taken away its permissions (it made the memfd):
// then it is of no use to anybody.
UniqueFd FileCache::Impl::use(std::list<UsersContent>::iterator content) {
    auto file = reader_of(content->file.get());
    if (file) contents.splice(contents.begin(), contents, content);
    else drop(content);
    return file;
}

void FileCache::Impl::note_use(const Identity& identity) {
    std::erase(last_used, identity);
    if (last_used.size() >= kLastUsed) last_used.erase(last_used.begin());
    last_used.push_back(identity);
}

// An invalid descriptor: not here. On a node that computes, hashing may wait for minutes: until then the owner's other jobs get the
// worker's own file. No guest can change that one, and a worker that would could as well have handed over a lie.
UniqueFd FileCache::Impl::find(const Identity& identity) {
    if (auto given = waiting.find(identity); given != waiting.end())
        if (auto file = given->second.lock()) return reader_of(file->get());
    auto known = by_identity.find(identity);
    if (known == by_identity.end()) return {};
    auto content = by_hash.find(ContentKey::of(identity.owner, known->second));
    return content == by_hash.end() ? UniqueFd() : use(content->second);
}

void FileCache::Impl::remember(Identity identity, const ContentHash& hash) {
    auto [place, is_new] = by_identity.insert_or_assign(std::move(identity), hash);
    if (is_new) oldest.push_back(place);
    if (oldest.size() <= kMaxIdentities) return;
    by_identity.erase(oldest.front());
    oldest.pop_front();
}

void FileCache::Impl::add(const std::string& owner, const FileKey& key, UniqueFd file) {
    std::erase_if(waiting, [](auto& given) { return given.second.expired(); });
    if (!check_offer(key, file.get())) return;
    auto shared = std::make_shared<const UniqueFd>(std::move(file));
    if (waiting.try_emplace(Identity::of(owner, key), shared).second) new_contents.add(owner, key, std::move(shared));
}

// The user with the greatest share of the bytes or the descriptors gives way, so that nobody can empty the cache for others.
std::list<UsersContent>::iterator FileCache::Impl::next_to_drop() {
    std::map<std::string_view, uint64_t> shares;
    for (auto& content : contents) shares[content.user] += contents.size() >= max_contents ? 1 : content.held_bytes;
    auto oldest_first = contents | std::views::reverse;
    return std::prev(std::ranges::max_element(oldest_first, {}, [&](auto& content) { return shares[content.user]; }).base());
}

void FileCache::Impl::store(NewContents::Taken taken) {
    auto& content = taken.content;
    remember(Identity::of(taken.owner, taken.key), content.hash);
    auto key = ContentKey::of(taken.owner, content.hash);
    if (auto known = by_hash.find(key); known != by_hash.end() && use(known->second)) return;
    while (!contents.empty() && (held_bytes + small_files.bytes_held() + content.held_bytes > limit_bytes || contents.size() >= max_contents))
        drop(next_to_drop());
    held_bytes += content.held_bytes;
    contents.push_front({std::move(content), key.user});
    by_hash[key] = contents.begin();
}

FileCache::FileCache(uint64_t limit_bytes, std::optional<BigPageFiles> big_pages)
    : impl_(std::make_unique<Impl>(limit_bytes, std::move(big_pages))) {}
FileCache::~FileCache() = default;
uint64_t FileCache::bytes_held() const { return impl_->held_bytes + impl_->small_files.bytes_held(); }
size_t FileCache::contents_held() const { return impl_->contents.size(); }
int FileCache::news() const { return impl_->new_contents.fd(); }

void FileCache::take_in() {
    for (auto& taken : impl_->new_contents.take()) impl_->store(std::move(taken));
}

void FileCache::offer(int socket, const std::string& owner) {
    std::vector<Identity> wanted;
    for (auto& identity : impl_->last_used | std::views::reverse)
        if (identity.owner == owner && wanted.size() < kOffered) wanted.push_back(identity);
    for (auto& i : wanted) {
        FileKey key{.device = i.device, .inode = i.inode, .bytes = i.bytes, .mtime_ns = i.mtime_ns, .ctime_ns = i.ctime_ns,
                    .cacheable = true};
        auto file = impl_->find(i);
        if (file && !send_packet(socket, CacheAnswer{.found = true, .offered = key}.encode(), file.get(), MSG_DONTWAIT)) return;
    }
}

Status FileCache::serve(int socket, const std::string& owner, const std::function<void(UniqueFd)>& to_pieces) {
    auto packet = receive_packet(socket, MSG_DONTWAIT);
    if (!packet) return std::unexpected(packet.error());
    if (!*packet) return {};
    auto& [data, file, files_lost] = **packet;
    auto request = CacheRequest::decode(data);
    if (!request) return std::unexpected(request.error());
    if (request->operation == CacheOperation::connect_to_pieces) {
        if (file && to_pieces) to_pieces(std::move(file));
        return {};
    }
    if (request->operation == CacheOperation::store) {
        if (file && !files_lost && request->key.cacheable) impl_->add(owner, request->key, std::move(file));
        return {};
    }
    if (request->operation == CacheOperation::store_small) {
        impl_->small_files.store(owner, FileBatch::from_file(file.get()));
        while (bytes_held() > impl_->limit_bytes) impl_->drop(impl_->next_to_drop());
        return {};
    }
    if (request->operation == CacheOperation::find_small) {
        auto batch = impl_->small_files.find(owner, FileBatch::from_file(file.get()));
        auto found = batch.bytes() ? batch.to_file() : UniqueFd();
        return send_packet(socket, CacheAnswer{.found = found.valid(), .offered = {}}.encode(), found.get(), MSG_DONTWAIT);
    }
    auto identity = Identity::of(owner, request->key);
    auto found = request->key.cacheable ? impl_->find(identity) : UniqueFd();
    if (found) impl_->note_use(identity);
    // A worker that doesn't take its answers is dropped, not waited for.
    return send_packet(socket, CacheAnswer{.found = found.valid(), .offered = {}}.encode(), found.get(), MSG_DONTWAIT);
}

Result<std::pair<UniqueFd, UniqueFd>> cache_socketpair() {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0) return fail_errno("file cache: socketpair");
    return std::pair(UniqueFd(ends[0]), UniqueFd(ends[1]));
}

}  // namespace omx
