#include "supervisor/saving/file/file_digests.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "protocol/base/file_systems.h"
#include "protocol/base/time_units.h"
#include "protocol/base/unique_fd.h"

namespace omx {

PageDigest checksum_of(View bytes) {
    auto [low, high] = XXH3_128bits(bytes.data(), bytes.size());
    return {low, high};
}

Result<ChangeStamp> change_stamp_of(int fd) {
    struct stat file{};
    if (fstat(fd, &file) < 0) return fail(std::strerror(errno));
    if (!S_ISREG(file.st_mode)) return fail("it is not a regular file");
    return ChangeStamp{file.st_ino, static_cast<uint64_t>(file.st_size), in_ns(file.st_mtim), in_ns(file.st_ctim),
                       has_distinct_ctime(file, file_system_of(fd))};
}

Result<PageDigest> checksum_of_file(int fd, uint64_t bytes, TransferMeter& meter) {
    constexpr uint64_t kStep = 1 << 18;
    Bytes buffer(std::min(bytes, kStep));
    XXH3_state_t state;
    XXH3_128bits_reset(&state);
    for (uint64_t at = 0; at < bytes; at += kStep) {
        auto part = std::span(buffer).first(std::min(kStep, bytes - at));
        OMX_TRY(read_fully(fd, part, at));
        XXH3_128bits_update(&state, part.data(), part.size());
        OMX_TRY(meter.add(part.size()));
    }
    auto [low, high] = XXH3_128bits_digest(&state);
    return PageDigest{low, high};
}

bool has_text_at(const std::string& path, uint64_t offset, const std::string& text) {
    UniqueFd file(text.empty() ? -1 : open(path.c_str(), O_RDONLY | O_CLOEXEC));
    std::string found(text.size(), '\0');
    return file && read_fully(file.get(), std::as_writable_bytes(std::span(found)), offset) && found == text;
}

Status read_fully(int fd, std::span<std::byte> into, uint64_t offset) {
    for (size_t at = 0; at < into.size();) {
        auto got = pread(fd, into.data() + at, into.size() - at, static_cast<off_t>(offset + at));
        if (got <= 0) return fail(got < 0 ? std::strerror(errno) : "it ends too early");
        at += static_cast<size_t>(got);
    }
    return {};
}

Status write_fully(int fd, View bytes, uint64_t offset) {
    for (size_t at = 0; at < bytes.size();) {
        auto taken = pwrite(fd, bytes.data() + at, bytes.size() - at, static_cast<off_t>(offset + at));
        if (taken <= 0) return fail(std::strerror(taken < 0 ? errno : ENOSPC));
        at += static_cast<size_t>(taken);
    }
    return {};
}

}  // namespace omx
