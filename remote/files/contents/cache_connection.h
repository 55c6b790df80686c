// A worker's end of the daemon's ContentCache. The cache only saves transfers, so any failure counts as a miss.
#pragma once
#include "protocol/base/unique_fd.h"
#include "protocol/pieces/piece.h"

namespace omx {

struct CacheRequest {
    // `store` comes with the content, and `connect_to_pieces` with a socket. Only `find` is answered: by one byte, and
    // by the content if the cache has it.
    enum class Operation : uint8_t { find, store, connect_to_pieces };
    Operation operation = Operation::find;
    pieces::ContentId content;
};

class CacheClient {
public:
    explicit CacheClient(UniqueFd socket) : socket_(std::move(socket)) {}

    // Waits for the daemon. The result is read-only, or invalid.
    [[nodiscard]] UniqueFd find(const FileKey&) const;
    // Hands over a sealed MemoryFile. The key must be cacheable.
    void store(const FileKey&, int file) const;
    // A stream socket that leads to the piece cache, or an invalid one.
    [[nodiscard]] UniqueFd connect_to_pieces() const;

private:
    [[nodiscard]] bool send(const CacheRequest&, std::span<const int> descriptors) const;

    UniqueFd socket_;
};

}  // namespace omx
