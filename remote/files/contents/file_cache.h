// The node's cache of home files: files that nobody can change, found by (user, home, FileKey), kept once per user and content
// (loader/new_contents). The daemon owns it; workers ask over a socketpair made before they lock themselves in.
#pragma once
#include "remote/files/contents/cache_socket.h"
#include "remote/files/contents/new_contents.h"
#include "protocol/wire/frames.h"
#include "protocol/base/unique_fd.h"
#include "remote/files/contents/small_files.h"
#include <functional>
#include <memory>
#include <optional>

namespace omx {

class FileCache {
public:
    explicit FileCache(uint64_t limit_bytes, std::optional<BigPageFiles> = {});
    ~FileCache();
    // Serves one request that waits on `socket` (the daemon's end of a worker's socketpair). Requests of a socket act
    // for `owner`, a text naming user and home ("uid@boot_id"). An error: the worker is gone or talks nonsense: drop
    // it. Never blocks. `to_pieces` gets a worker's connection for the piece cache.
    Status serve(int socket, const std::string& owner, const std::function<void(UniqueFd)>& to_pieces = {});
    // Sends a worker whose home is known by now what that home's jobs have used last: they begin with the same programs and
    // libraries, and to look for each takes longer than to run some. Never blocks.
    void offer(int socket, const std::string& owner);
    // Readable when new contents are ready to be taken in. Until then they are found as their workers have them.
    int news() const;
    void take_in();
    uint64_t bytes_held() const;       // whole pages; what guests still map of dropped files is not counted
    size_t contents_held() const;
private:
    struct Impl;
    std::unique_ptr<Impl> impl_;
};
// A connected pair (SOCK_SEQPACKET): .first for the daemon, .second for the worker.
Result<std::pair<UniqueFd, UniqueFd>> cache_socketpair();

// The worker's side; blocking, one request at a time.
class CacheClient {
public:
    explicit CacheClient(UniqueFd socket);
    // The file of that content, or an invalid fd when the cache does not hold it.
    Result<UniqueFd> find(const FileKey&);
    // What the daemon has sent unasked, and we haven't taken yet.
    Result<std::vector<std::pair<FileKey, UniqueFd>>> take_offered();
    // Hands over a freshly filled file for others to find later: a memfd, which the daemon seals, or one of BigPageFiles,
    // which it copies. Nobody waits for that.
    Status store(const FileKey&, const UniqueFd& content);
    // Those of the small files that the cache holds.
    Result<FileBatch> find_small(const FileBatch&);
    Status store_small(const FileBatch&);
    // A stream socket that leads to the piece cache. Invalid after an error.
    UniqueFd connect_to_pieces();
private:
    Result<std::optional<CacheAnswer>> receive(UniqueFd& file, int flags);
    UniqueFd socket_;
    std::vector<std::pair<FileKey, UniqueFd>> offered_;
};

}  // namespace omx
