// The messages between workers and the node's file cache: one packet each way, at most one descriptor with it.
#pragma once
#include "protocol/wire/frames.h"
#include "protocol/base/unique_fd.h"
#include <optional>

namespace omx {

// find_small and store_small come with a FileBatch, and connect_to_pieces with a socket for the piece cache.
enum class CacheOperation : uint8_t { find = 1, store = 2, find_small = 3, store_small = 4, connect_to_pieces = 5 };

struct CacheRequest {
    CacheOperation operation = CacheOperation::find;
    FileKey key;
    Bytes encode() const;
    static Result<CacheRequest> decode(View);
};

// To a find, of either kind; a store isn't answered. Or unasked: a content that will be looked for, most likely.
struct CacheAnswer {
    bool found = false;               // the content comes with it
    std::optional<FileKey> offered;   // this file's
    Bytes encode() const;
    static Result<CacheAnswer> decode(View);
};

struct CachePacket {
    Bytes data;
    UniqueFd file;
    bool files_lost = false;          // more descriptors came than one, or this process has no room for more
};

// `flags`: MSG_DONTWAIT or 0. Neither raises SIGPIPE.
Status send_packet(int socket, const Bytes& data, int file, int flags);
// nullopt: nothing there (MSG_DONTWAIT only). End of stream is an error with code ECONNRESET.
Result<std::optional<CachePacket>> receive_packet(int socket, int flags);

}  // namespace omx
