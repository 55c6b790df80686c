// The worker's side of the file cache.
#include "remote/files/contents/cache_socket.h"
#include "remote/files/contents/file_cache.h"
#include <sys/socket.h>

namespace omx {

CacheClient::CacheClient(UniqueFd socket) : socket_(std::move(socket)) {}

Result<UniqueFd> CacheClient::find(const FileKey& key) {
    if (!key.cacheable) return UniqueFd();
    OMX_TRY(send_packet(socket_.get(), CacheRequest{CacheOperation::find, key}.encode(), -1, 0));
    UniqueFd file;
    auto answer = receive(file, 0);
    if (!answer) return std::unexpected(answer.error());
    if (!*answer) return fail("the file cache's socket is not meant to be non-blocking");
    return file;
}

// The next answer; what is offered ahead of it is kept.
Result<std::optional<CacheAnswer>> CacheClient::receive(UniqueFd& file, int flags) {
    for (;;) {
        auto packet = receive_packet(socket_.get(), flags);
        if (!packet) return std::unexpected(packet.error());
        if (!*packet) return std::nullopt;
        auto answer = CacheAnswer::decode((*packet)->data);
        if (!answer) return answer;
        if (answer->found && !(*packet)->file) return fail("no descriptor left for a file of the cache");
        if (!answer->offered) return file = std::move((*packet)->file), answer;
        if (answer->found) offered_.emplace_back(*answer->offered, std::move((*packet)->file));
    }
}

Result<std::vector<std::pair<FileKey, UniqueFd>>> CacheClient::take_offered() {
    UniqueFd file;
    auto answer = receive(file, MSG_DONTWAIT);
    if (!answer) return std::unexpected(answer.error());
    if (*answer) return fail("the file cache answers what nobody has asked");
    return std::exchange(offered_, {});
}

Status CacheClient::store(const FileKey& key, const UniqueFd& content) {
    return send_packet(socket_.get(), CacheRequest{CacheOperation::store, key}.encode(), content.get(), 0);
}

Result<FileBatch> CacheClient::find_small(const FileBatch& wanted) {
    UniqueFd request = wanted.to_file(), found;
    if (!request) return FileBatch();
    OMX_TRY(send_packet(socket_.get(), CacheRequest{CacheOperation::find_small, {}}.encode(), request.get(), 0));
    OMX_TRY(receive(found, 0));
    return FileBatch::from_file(found.get());
}

Status CacheClient::store_small(const FileBatch& batch) {
    auto file = batch.to_file();
    return file ? send_packet(socket_.get(), CacheRequest{CacheOperation::store_small, {}}.encode(), file.get(), 0) : Status();
}

UniqueFd CacheClient::connect_to_pieces() {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends) != 0) return {};
    UniqueFd ours(ends[0]), theirs(ends[1]);
    auto sent = send_packet(socket_.get(), CacheRequest{CacheOperation::connect_to_pieces, {}}.encode(), theirs.get(), 0);
    return sent ? std::move(ours) : UniqueFd();
}

}  // namespace omx
