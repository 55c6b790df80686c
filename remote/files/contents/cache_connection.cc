#include "remote/files/contents/cache_connection.h"

#include "protocol/base/descriptor_io.h"
#include "protocol/recorder/precondition.h"
#include "protocol/transport/descriptor_message.h"

namespace omx {

bool CacheClient::send(const CacheRequest& request, std::span<const int> descriptors) const {
    return send_message(socket_.get(), to_bytes(request), descriptors).has_value();
}

UniqueFd CacheClient::find(const FileKey& key) const {
    if (!send({CacheRequest::Operation::find, pieces::ContentId::of(key)}, {})) return {};
    auto answer = receive_message(socket_.get());
    return answer && !answer->descriptors.empty() ? std::move(answer->descriptors.front()) : UniqueFd();
}

void CacheClient::store(const FileKey& key, int file) const {
    if (!OMX_EXPECT(key.cacheable, 0)) return;
    std::ignore = send({CacheRequest::Operation::store, pieces::ContentId::of(key)}, std::array{file});
}

UniqueFd CacheClient::connect_to_pieces() const {
    auto ends = make_socket_pair(SOCK_STREAM | SOCK_NONBLOCK);
    const bool is_sent = ends && send({CacheRequest::Operation::connect_to_pieces, {}}, std::array{ends->second.get()});
    return is_sent ? std::move(ends->first) : UniqueFd();
}

}  // namespace omx
