// Big files of home's that are mapped without having been fetched: sparse memfds, whose holes are filled when somebody
// needs what belongs there. The kernel knows what is there (SEEK_HOLE), so nobody else keeps a record of it.
//
// A file may be bigger than this machine's memory. Natively the kernel drops pages that it can read again; of a memfd it can't know
// that. So what came first is made a hole again when memory gets short.
#pragma once
#include "protocol/transport/link.h"
#include "remote/files/contents/read_from_pieces.h"
#include <deque>
#include <functional>
#include <memory>
#include <unordered_map>

namespace omx {

class LazyFiles;

class LazyFile : public std::enable_shared_from_this<LazyFile> {
public:
    using Done = std::function<void(Status)>;
    LazyFile(LazyFiles&, const FileKey&, UniqueFd memfd, UniqueFd reader);
    ~LazyFile();                                          // nobody maps it any more: home may close the file
    LazyFile(const LazyFile&) = delete;

    const UniqueFd& reader() const { return reader_; }    // to be mapped by guests: they can't write through it
    bool is(uint64_t device, uint64_t inode) const { return device == device_ && inode == inode_; }
    const FileKey& key() const { return key_; }
    // What is behind the end of the file is no hole: the kernel knows what to do with who touches it.
    bool here(uint64_t from, uint64_t end) const;
    // `done` is called when these bytes are here: before want() returns if they are, else from the event loop.
    void want(uint64_t from, uint64_t end, Done done);
    bool wanted() const { return !waiters_.empty(); }
    // What is here stays so: a call's answer is to be written to it, and can't wait for a hole.
    void keep_all() { keeps_all_ = true; }

private:
    friend class LazyFiles;
    struct Request { uint64_t at, end; };
    struct Waiter { uint64_t from, end; Done done; };
    struct Stream { uint64_t next = 0, window = 0; };     // who reads on at `next` gets more at once

    void ask(uint64_t from, uint64_t end);
    uint64_t hole_from(uint64_t at) const;                // where the first hole at or behind `at` begins, or the end
    const Request* request_within(uint64_t from, uint64_t end) const;
    uint64_t begin_of_request(uint64_t hole) const;
    uint64_t end_of_request(uint64_t hole, uint64_t begin, uint64_t wanted);
    uint64_t window_at(uint64_t at);
    void on_part(uint64_t request, const FilePart&);
    Status put(const FilePart&);
    bool is_needed(uint64_t from, uint64_t end) const;
    void tell_waiters(const Status&, uint64_t from, uint64_t end);

    LazyFiles& files_;
    FileKey key_;
    UniqueFd memfd_, reader_;
    uint64_t device_ = 0, inode_ = 0, size_;
    std::unordered_map<uint64_t, Request> requests_;
    uint64_t last_request_ = 0;
    std::vector<Waiter> waiters_;
    bool keeps_all_ = false;
    std::vector<Stream> streams_;                         // the one used last is at the end
};

class LazyFiles {
public:
    // `most_bytes`: of all of them that are here at once, however much memory is free.
    LazyFiles(Link& link, uint64_t most_bytes, ReadFromPieces read)
        : link_(link), read_(std::move(read)), most_bytes_(most_bytes) {}

    // One for all guests of the job here, if its content is the same.
    Result<std::shared_ptr<LazyFile>> open(const FileKey&);
    // Which file's content the memfd of this inode holds (holes and all), for who looks at what a guest has mapped:
    // what can't be read there is not zeroes. nullptr: no lazy file's.
    const FileKey* file_of(uint64_t inode) const;

private:
    friend class LazyFile;
    struct Piece { LazyFile* file; uint64_t from, end; };          // whole pages
    void note(Piece);
    void drop_down_to(uint64_t bytes);

    Link& link_;
    ReadFromPieces read_;
    uint64_t most_bytes_, bytes_ = 0, bytes_since_look_ = 0;
    std::deque<Piece> pieces_;                            // that are here, the oldest first
    std::vector<std::weak_ptr<LazyFile>> files_;
};

}  // namespace omx
