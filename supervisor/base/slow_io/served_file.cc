#include "supervisor/base/slow_io/served_file.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/kcmp.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <sys/sysmacros.h>
#include <algorithm>
#include <array>
#include <map>
#include <mutex>

#include "loader/dump/capture.h"
#include "loader/dump/original_files.h"

namespace omx {

struct ServedFile::Reader {
    std::shared_ptr<ThreadsDescriptor> open;
    bool is_the_programs = false;
    std::once_flag is_replaced;

    // For work. The program's own open file must not outlive its mapping, because of its locks.
    int descriptor() {
        std::call_once(is_replaced, [this] {
            if (!is_the_programs) return;
            auto link = fmt::format("/proc/thread-self/fd/{}", open->get());
            const UniqueFd own(::open(link.c_str(), O_RDONLY | O_CLOEXEC));
            if (own) dup3(own.get(), open->get(), O_CLOEXEC);
        });
        return open->get();
    }
};

namespace {

// By inode number.
std::multimap<uint64_t, std::weak_ptr<ServedFile>>& served_files() {
    static std::multimap<uint64_t, std::weak_ptr<ServedFile>> files;
    return files;
}

bool is_same_served_file(const struct statx& one, const struct statx& other) {
    auto identity = [](const struct statx& file) {
        return std::tuple(file.stx_mnt_id, file.stx_dev_major, file.stx_dev_minor, file.stx_ino, file.stx_size,
                          file.stx_ctime.tv_sec, file.stx_ctime.tv_nsec, file.stx_mtime.tv_sec, file.stx_mtime.tv_nsec);
    };
    return identity(one) == identity(other);
}

}  // namespace

// sshfs keeps one inode for a path, whatever file has it on the server, and its times are whole seconds.
ServedFile::Shared ServedFile::with_same_content(const struct statx& facts) {
    for (auto [at, end] = served_files().equal_range(facts.stx_ino); at != end; ++at) {
        auto file = at->second.lock();
        if (file && (file->mount_.is_read_only || file->is_on_network()) &&
            is_same_served_file(facts, file->opened_as_))
            return file;
    }
    return nullptr;
}

ServedFile::Shared ServedFile::make(std::shared_ptr<Reader> reader, UniqueFd path, const MountKind& mount) {
    struct statx facts{};
    if (!cached_statx(path.get(), "", facts) || !S_ISREG(facts.stx_mode)) return nullptr;
    if (auto known = with_same_content(facts)) return known;
    std::erase_if(served_files(), [](const auto& each) { return each.second.expired(); });
    auto file = std::make_shared<ServedFile>(std::move(reader), std::move(path), mount);
    file->opened_as_ = facts;
    served_files().emplace(facts.stx_ino, file);
    return file;
}

ServedFile::Shared ServedFile::adopt(std::shared_ptr<ThreadsDescriptor> open, UniqueFd path, const MountKind& mount) {
    return make(std::make_shared<Reader>(std::move(open)), std::move(path), mount);
}

ServedFile::Shared ServedFile::of_descriptor(HomePid pid, HomeTid tid, int number) {
    auto link = fmt::format("/proc/{}/fd/{}", tid.value, number);
    struct statx facts{};
    if (!cached_statx(AT_FDCWD, link.c_str(), facts)) return nullptr;
    if (auto known = with_same_content(facts)) return known;
    const dev_t server = makedev(facts.stx_dev_major, facts.stx_dev_minor);
    auto& threads = FileThreads::of_this_process();
    int copy = -1;
    threads.run_now([&] {
        constexpr unsigned kOfThread = O_EXCL;  // PIDFD_THREAD, Linux 6.9
        UniqueFd pidfd(static_cast<int>(syscall(SYS_pidfd_open, tid.value, kOfThread)));
        if (!pidfd) pidfd.reset(static_cast<int>(syscall(SYS_pidfd_open, pid.value, 0)));
        copy = static_cast<int>(syscall(SYS_pidfd_getfd, pidfd.get(), number, 0));
    });
    if (copy < 0) return nullptr;
    auto reader = std::make_shared<Reader>(std::make_shared<ThreadsDescriptor>(threads, server, UniqueFd(copy)), true);
    auto path = threads.path_of(copy);
    auto mount = MountView(tid).of_descriptor(path.get());
    auto file = make(reader, std::move(path), mount);
    if (file) threads.run(mount.device, [reader] { reader->descriptor(); });
    return file;
}

ServedFile::Shared ServedFile::behind(int fd) {
    struct statx facts{};
    if (served_files().empty() || !is_path_only(fd) || !cached_statx(fd, "", facts)) return nullptr;
    Shared newest;
    for (auto [at, end] = served_files().equal_range(facts.stx_ino); at != end; ++at) {
        auto file = at->second.lock();
        if (!file || file->opened_as_.stx_mnt_id != facts.stx_mnt_id) continue;
        if (file->path_.get() == fd || syscall(SYS_kcmp, getpid(), getpid(), KCMP_FILE, fd, file->path_.get()) == 0)
            return file;
        newest = std::move(file);
    }
    return newest;  // A container may forbid kcmp.
}

// The layers of an overlay must not change while it is mounted.
Result<FileKey> ServedFile::key() const {
    auto key = key_of(path_.get());
    struct stat facts{};
    if (!key || !cached_stat(path_.get(), facts))
        return fail("the server of a file that it maps does not answer omxsup");
    bool has_stamps = mount_.system.stamps == FileSystem::Stamps::on_server;
    key->cacheable &=
        has_stamps ? has_distinct_ctime(facts, mount_.system) : mount_.system.copies_up && mount_.is_read_only;
    return key;
}

bool ServedFile::has_no_local_writer() const {
    struct stat facts{};
    return mount_.is_read_only ||
           (geteuid() != 0 && mount_.system.has_ordinary_files() && cached_stat(path_.get(), facts) &&
            facts.st_uid == 0 && !(facts.st_mode & (S_IWGRP | S_IWOTH)));
}

void ServedFile::read(uint64_t offset, size_t bytes, std::function<void(View, int)> done) const {
    struct Piece {
        Bytes data;
        int error = 0;
    };
    auto piece = std::make_shared<Piece>();
    auto work = [piece, reader = reader_, offset, bytes] {
        piece->data.resize(bytes);
        size_t have = 0;
        for (ssize_t more = 1; more > 0 && have < bytes; have += static_cast<size_t>(std::max<ssize_t>(more, 0))) {
            more = pread(reader->descriptor(), &piece->data[have], bytes - have, static_cast<off_t>(offset + have));
            if (more < 0) piece->error = errno;
        }
        piece->data.resize(piece->error ? 0 : have);
    };
    FileThreads::of_this_process().run(mount_.device, work,
                                       [piece, done = std::move(done)] { done(piece->data, piece->error); });
}

bool ServedFile::probe(std::span<const int> files, std::function<void()> done) {
    std::map<dev_t, std::shared_ptr<Reader>> readers;
    for (int file : files)
        if (auto served = behind(file)) readers[served->mount_.device] = served->reader_;
    auto on_answer = [awaited = std::make_shared<size_t>(readers.size()), done = std::move(done)] {
        if (--*awaited == 0) done();
    };
    for (const auto& [server, reader] : readers)
        FileThreads::of_this_process().run(server, [its = reader] { close(dup(its->descriptor())); }, on_answer);
    return !readers.empty();
}

Status ServedFile::send(int socket, std::span<const int> files) {
    constexpr std::string_view kFailure = "its files can't be handed over";
    std::vector<Shared> served;
    std::ranges::transform(files, std::back_inserter(served), behind);
    if (std::ranges::count(served, nullptr) == std::ssize(served))
        return send_rights(socket, files) ? Status() : fail_errno(kFailure);
    auto& threads = FileThreads::of_this_process();
    int error = EAGAIN;
    threads.run_now([&] {
        std::vector<UniqueFd> copies;
        std::vector<int> numbers;
        numbers.reserve(files.size());
        for (size_t i = 0; i < files.size(); i++)
            numbers.push_back(served[i] ? served[i]->reader_->open->get()
                                        : copies.emplace_back(threads.copy_of(files[i])).get());
        error = send_rights(threads.copy_of(socket).get(), numbers) ? 0 : errno;
    });
    return error ? fail_errno(kFailure, error) : Status();
}

std::vector<ServedFile::Shared> ServedFile::receive(int socket, std::span<const MountKind> mounts) {
    if (mounts.empty()) return {};
    auto& threads = FileThreads::of_this_process();
    std::vector<UniqueFd> received;
    threads.run_now([&] {
        auto own = threads.copy_of(socket);
        while (received.size() < mounts.size() && receive_rights(own.get(), received)) {
        }
    });
    std::vector<Shared> files;
    for (size_t i = 0; i < received.size(); i++) {
        auto open = std::make_shared<ThreadsDescriptor>(threads, mounts[i].device, std::move(received[i]));
        if (auto file = adopt(open, threads.path_of(open->get()), mounts[i])) files.push_back(std::move(file));
    }
    return files;
}

bool send_rights(int socket, std::span<const int> files) {
    return send_message(socket, std::array{std::byte{}}, files).has_value();
}

bool receive_rights(int socket, std::vector<UniqueFd>& files) {
    auto message = receive_message(socket, MSG_DONTWAIT);
    if (message) std::ranges::move(message->descriptors, std::back_inserter(files));
    return message && !message->descriptors.empty() && !message->lacks_descriptors;
}

}  // namespace omx
