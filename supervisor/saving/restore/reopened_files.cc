#include "supervisor/saving/restore/reopened_files.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>

#include "loader/image/image_check.h"
#include "loader/os/access_time.h"
#include "loader/os/local_files.h"
#include "supervisor/base/os/unnamed_file.h"
#include "supervisor/saving/file/file_digests.h"
#include "supervisor/saving/restore/made_objects.h"

namespace omx {
namespace {

constexpr int kKeptFlags = O_ACCMODE | O_APPEND | O_DIRECT | O_SYNC | O_DSYNC | O_PATH | O_DIRECTORY | O_NOFOLLOW;

Result<UniqueFd> open_by_name(const RawText& path, int flags) {
    UniqueFd file(open(path.text().c_str(), flags | O_CLOEXEC | O_NOCTTY));
    return file ? Result<UniqueFd>(std::move(file)) : fail_errno(printable(path.text()));
}

Result<UniqueFd> stream_of_restore(const SavedStream& stream, int flags) {
    int number = stream.number;
    if (number == SavedStream::kTerminal) {
        if (auto terminal = open_by_name(RawText("/dev/tty"), O_RDWR)) return terminal;
        number = (flags & O_ACCMODE) == O_RDONLY ? STDIN_FILENO : STDOUT_FILENO;
    }
    return UniqueFd(fcntl(number, F_DUPFD_CLOEXEC, 0));
}

bool has_saved_content(int fd, const SavedLibrary& library, const std::vector<PageDigest>& digests) {
    auto stamp = change_stamp_of(fd);
    if (!stamp || stamp->bytes != library.bytes) return false;
    std::array<std::byte, kPage> page{};
    for (const auto& run : library.pages)
        for (uint64_t i = 0, at = run.at; i < run.count; i++, at += kPage) {
            page.fill({});
            if (!read_fully(fd, std::span(page).first(std::min(kPage, library.bytes - at)), at) ||
                checksum_of(page) != digests[run.slot + i])
                return false;
        }
    return true;
}

}  // namespace

struct flock as_record_lock(const SavedLock& lock) {
    return {static_cast<short>(lock.is_exclusive ? F_WRLCK : F_RDLCK), SEEK_SET, lock.start, lock.length, 0};
}

Result<UniqueFd> ReopenedFiles::make_unnamed(const SavedUnnamedFile& saved) {
    // The program may still give it a name.
    auto directory = saved.directory.text();
    UniqueFd file(open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, S_IRUSR | S_IWUSR));
    if (!file && !directory.empty()) file = create_without_name(directory);
    if (!file) file.reset(memfd_create(saved.name.text().c_str(), MFD_CLOEXEC | MFD_ALLOW_SEALING));
    if (!file) return fail_errno("a file without a name");
    OMX_TRY(reader_.fill_file(file.get(), saved.bytes, saved.pages, meter_));
    return file;
}

// The file itself is better than a copy, because other processes and the nodes' caches have it.
Result<UniqueFd> ReopenedFiles::make_library(const SavedLibrary& saved) {
    auto file = open_by_name(saved.path, O_RDONLY | O_NONBLOCK);
    if (file) keep_access_time(file->get());
    if (file && has_saved_content(file->get(), saved, reader_.job().digests)) return file;
    constexpr size_t kLongestName = 200;
    auto name = std::filesystem::path(saved.path.text()).filename().string().substr(0, kLongestName);
    auto copy = make_unnamed({.name = RawText(name), .bytes = saved.bytes, .pages = saved.pages});
    return copy ? reopen_descriptor(copy->get(), O_RDONLY) : std::move(copy);
}

// Of an object that has no name, or whose content must be put back once.
Result<int> ReopenedFiles::shared_inode(uint32_t index) {
    auto& known = objects_[{index, false}];
    if (known) return known.get();
    const auto& object = reader_.job().objects[index];
    const auto* unnamed = std::get_if<SavedUnnamedFile>(&object);
    const auto* library = std::get_if<SavedLibrary>(&object);
    const auto* pipe = std::get_if<SavedPipe>(&object);
    auto made = OMX_VALUE(unnamed   ? make_unnamed(*unnamed)
                          : library ? make_library(*library)
                          : pipe    ? remake(*pipe)
                                    : fail("it is damaged"));
    return (known = std::move(made)).get();
}

Result<int> ReopenedFiles::for_mapping(uint32_t object, bool is_written) {
    const auto* data = std::get_if<SavedDataFile>(&reader_.job().objects[object]);
    if (!data) return shared_inode(object);
    auto& known = objects_[{object, is_written}];
    auto file = OMX_VALUE(known ? std::move(known) : open_by_name(data->path, is_written ? O_RDWR : O_RDONLY));
    return (known = std::move(file)).get();
}

Result<UniqueFd> ReopenedFiles::open_object(const SavedOpenFile& file) {
    auto open_one = [&]<class Object>(const Object& object) -> Result<UniqueFd> {
        if constexpr (std::is_same_v<Object, SavedDataFile> || std::is_same_v<Object, SavedPath>) {
            // O_TMPFILE has the bit of O_DIRECTORY, and such a file may have got a name.
            return open_by_name(object.path,
                                file.flags & kKeptFlags & ~(std::is_same_v<Object, SavedPath> ? 0 : O_DIRECTORY));
        } else if constexpr (std::is_same_v<Object, SavedStream>) {
            return stream_of_restore(object, file.flags);
        } else if constexpr (std::is_same_v<Object, SavedSocketPair>) {
            if (!objects_.contains({file.object, false})) {
                auto pair = OMX_VALUE(remake(object));
                for (bool is_second : {false, true}) objects_[{file.object, is_second}] = std::move(pair.at(is_second));
            }
            return std::move(objects_[{file.object, file.is_second_end}]);
        } else if constexpr (!std::is_same_v<Object, SavedPipe> && requires { remake(object); }) {
            return remake(object);
        } else {
            auto inode = OMX_VALUE(shared_inode(file.object));
            return reopen_descriptor(inode, O_NONBLOCK | (file.flags & (O_ACCMODE | O_SYNC | O_DSYNC)));
        }
    };
    return std::visit(open_one, reader_.job().objects[file.object]);
}

Result<int> ReopenedFiles::open_file(uint32_t index) {
    if (files_.contains(index)) return files_[index].get();
    const auto& saved = reader_.job().files[index];
    auto file = OMX_VALUE(open_object(saved));
    int fd = file.get();
    if (fd < 0) return fail_errno("a descriptor cannot be opened");
    if (!std::holds_alternative<SavedStream>(reader_.job().objects[saved.object]))
        fcntl(fd, F_SETFL, saved.flags);
    else if (saved.flags & O_NONBLOCK)
        fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
    if (saved.offset && lseek(fd, saved.offset, SEEK_SET) < 0 && errno != ESPIPE)
        return fail_errno(printable(link_of_descriptor(fd)));
    for (const auto& lock : saved.locks) {
        auto record = as_record_lock(lock);
        if ((lock.kind == SavedLock::Kind::flock ? flock(fd, (lock.is_exclusive ? LOCK_EX : LOCK_SH) | LOCK_NB)
                                                 : fcntl(fd, F_OFD_SETLK, &record)) < 0)
            return fail(fmt::format("another process has a lock on {}", printable(link_of_descriptor(fd))));
    }
    return (files_[index] = std::move(file)).get();
}

Status ReopenedFiles::seal() {
    for (const auto& [key, file] : objects_) {
        const auto* unnamed = std::get_if<SavedUnnamedFile>(&reader_.job().objects[key.first]);
        if (unnamed) fchmod(file.get(), unnamed->mode);
        if (unnamed && unnamed->seals && fcntl(file.get(), F_ADD_SEALS, unnamed->seals) < 0)
            return fail_errno("a memfd cannot be sealed");
    }
    return {};
}

}  // namespace omx
