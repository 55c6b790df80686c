// Files that guests have mapped shared, the node's half: one memfd per file for all guests of the job here, which they
// map as they would map the file, and its twin (protocol/wire/twin.h). Home has the file itself (supervisor/process/open_files/shared_files.h).
#pragma once
#include "protocol/transport/link.h"
#include "remote/files/contents/contents.h"
#include "remote/files/contents/large_twin.h"
#include <functional>
#include <map>
#include <sys/types.h>

namespace omx {

class SharedCopies {
public:
    struct File {
        FileKey key;
        SharedFd memfd, reader;                  // for guests that may write to the file, and for those that may not
        const std::byte* memory = nullptr;       // for us to look at
        uint64_t inode = 0;                      // of the memfd
        Twin twin;
        std::unique_ptr<LargeTwin> large;        // in its place, above kMaxSharedBytes
        uint64_t filled = 0;                     // so much of the content has come
        std::vector<std::function<void()>> waiting;          // for the rest
        size_t mapped_bytes() const { return std::max(key.bytes, kMaxSharedBytes); }
        uint64_t number = 0;                     // of the last frame of home's that has been seen
        uint32_t grants = 0;                     // of home's
        bool writable = false, readable = false; // guests have been given the one, the other
        ~File();
    };
    explicit SharedCopies(Link& link) : link_(link) {}

    // Home's answer to an mmap: this file, with this content if it is a new one here.
    Result<File*> take(const FileKey&, const SharedGrant&);
    // What guests have changed, onto the link. True if there was anything.
    bool tell();
    // The same of the large ones, which takes long.
    void tell_large();
    bool has_large() const;
    // At once if its content is here.
    void when_filled(uint64_t handle, std::function<void()>);
    bool on_content(const mapping::Filling&);
    Status on_changes(const SharedFrame&);
    // No guest has it mapped any more.
    void done(uint64_t handle);
    // While somebody has mapped it by a descriptor with which he may write, the kernel refuses to seal it. That it
    // can't be written once it is sealed is no harm then: nobody has it any more.
    static bool sealed_off(const File&);

    bool empty() const { return files_.empty(); }
    const auto& files() const { return files_; }
    const File* find(uint64_t handle) const;
    const File* of_inode(uint64_t inode) const;

private:
    static Status make_memfd(File&, View content);
    static Status store(const File&, size_t offset, View);
    Status begin_large(File&);
    void ask_for_content(const File&);
    bool tell(File&);
    void tell_large(File&);
    Link& link_;
    std::map<uint64_t, std::unique_ptr<File>> files_;       // by handle
};

}  // namespace omx
