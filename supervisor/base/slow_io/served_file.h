// A served file that guests map (docs/internals/file-servers.md). The file threads hold it open, so that its server
// keeps it as for a mapping at home. The thread that traces has only an O_PATH descriptor, which stands for it
// everywhere.
#pragma once
#include <functional>
#include <memory>
#include <set>
#include <span>

#include "loader/image/image.h"
#include "loader/os/mount_kinds.h"
#include "protocol/transport/descriptor_message.h"
#include "supervisor/base/slow_io/file_threads.h"

namespace omx {

// A descriptor in the table of the file threads, which they close.
class ThreadsDescriptor {
public:
    ThreadsDescriptor(FileThreads& threads, uint64_t server, UniqueFd fd)
        : threads_(threads), server_(server), fd_(fd.release()) {}
    ThreadsDescriptor(const ThreadsDescriptor&) = delete;
    ThreadsDescriptor& operator=(const ThreadsDescriptor&) = delete;
    ~ThreadsDescriptor() { threads_.close_later(server_, fd_); }

    [[nodiscard]] int get() const { return fd_; }

private:
    FileThreads& threads_;
    uint64_t server_;
    int fd_;
};

class ServedFile : public std::enable_shared_from_this<ServedFile> {
public:
    using Shared = std::shared_ptr<ServedFile>;

    // `open` is readable, and nobody else's. `path` is its O_PATH descriptor. Null if it is no regular file.
    static Shared adopt(std::shared_ptr<ThreadsDescriptor> open, UniqueFd path, const MountKind&);
    // The file that a thread has open under this number. Null if it is no regular file, or cannot be had.
    static Shared of_descriptor(HomePid, HomeTid, int number);
    // Null unless `fd` is an O_PATH descriptor for one.
    static Shared behind(int fd);

    // The file stays open for as long as the result lives.
    std::shared_ptr<UniqueFd> path() { return {shared_from_this(), &path_}; }
    [[nodiscard]] Result<FileKey> key() const;
    [[nodiscard]] bool is_on_network() const { return mount_.system.place == FileSystem::Place::network; }
    // Whether no process of this machine can change it, which its cached attributes would not show.
    [[nodiscard]] bool has_no_local_writer() const;
    // `done` runs in the loop. It gets fewer bytes at the end of the file, and an errno or 0.
    void read(uint64_t offset, size_t bytes, std::function<void(View, int error)> done) const;

    // `done` runs in the loop when the servers of these files have answered a close. False if none is served.
    static bool probe(std::span<const int> files, std::function<void()> done);

    // Sends one byte and these descriptors, each of which is local or stands for a served file.
    static Status send(int socket, std::span<const int> files);

    // Takes the served files that another supervisor has sent, which are on these mounts. Some are missing after an
    // error.
    static std::vector<Shared> receive(int socket, std::span<const MountKind>);
    [[nodiscard]] const MountKind& mount() const { return mount_; }

    struct Reader;
    ServedFile(std::shared_ptr<Reader> reader, UniqueFd path, const MountKind& mount)
        : reader_(std::move(reader)), path_(std::move(path)), mount_(mount) {}

private:
    static Shared with_same_content(const struct statx&);
    static Shared make(std::shared_ptr<Reader>, UniqueFd path, const MountKind&);

    std::shared_ptr<Reader> reader_;
    UniqueFd path_;
    MountKind mount_;
    struct statx opened_as_{};
};

constexpr size_t kDescriptorsInMessage = DescriptorMessage::kMaxDescriptors;
// Sends one byte and these very descriptors.
bool send_rights(int socket, std::span<const int> files);
// Appends those of the next message. False if there is none, or if some are missing.
bool receive_rights(int socket, std::vector<UniqueFd>& files);

}  // namespace omx
