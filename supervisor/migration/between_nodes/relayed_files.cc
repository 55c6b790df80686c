#include "supervisor/migration/between_nodes/relayed_files.h"

#include <fcntl.h>

#include "loader/dump/original_files.h"
#include "loader/image/remote_regions.h"
#include "loader/os/mount_kinds.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/checkpoints/guard/checkpoint.h"
#include "supervisor/files/contents/file_server.h"

namespace omx {
namespace {

void make_anonymous(Image& image, int32_t index) {
    uint64_t shared_bytes = 0;
    for (auto& region : image.regions) {
        if (region.file != index) continue;
        if (region.kind == RegionKind::file) {
            region.kind = RegionKind::anonymous, region.file = -1, region.file_offset = 0;
        } else {
            region.kind = RegionKind::shared_anonymous;
            shared_bytes = std::max(shared_bytes, region.file_offset + (region.end - region.start));
        }
    }
    image.files.at(static_cast<size_t>(index)) = {.bytes = shared_bytes};
    if (shared_bytes) return;
    image.files.erase(image.files.begin() + index);
    for (auto& region : image.regions) region.file -= region.file > index;
}

// Null if the file cannot be opened any more.
Parcel::SharedFile readable_file(HomePid pid, int kept_file, FileServer& file_server) {
    if (auto served = ServedFile::behind(kept_file)) return served->path();
    auto file = is_path_only(kept_file)
                    ? OriginalFiles(pid, HomeTid(pid.value)).readable(kept_file, file_server.named_files())
                    : UniqueFd(fcntl(kept_file, F_DUPFD_CLOEXEC, STDERR_FILENO + 1));
    return file ? std::make_shared<UniqueFd>(std::move(file)) : nullptr;
}

}  // namespace

Status send_with_files(RelayChannel& channel, const std::vector<RelayedFile>& files, FrameType type, View body) {
    Parcel parcel;
    parcel.put(files);
    OMX_TRY(parcel.send(channel.parcels()));
    channel.link().send(type, 0, body);
    return {};
}

std::vector<RelayedFile> files_to_prefetch(HomePid pid, KeptFiles& kept, FileServer& file_server) {
    constexpr off_t kMostBytes = 128 << 20;  // Of a bigger file the node fetches what is touched.
    std::vector<RelayedFile> files;
    for (int file : kept.of(pid))
        if (struct stat facts{}; cached_stat(file, facts) && facts.st_size <= kMostBytes)
            files.push_back({readable_file(pid, file, file_server)});
    return files;
}

Result<std::vector<RelayedFile>> files_of_guest(const Image& image, KeptFiles& kept, FileServer& file_server) {
    std::vector<RelayedFile> files;
    for (const auto& key : image.files) {
        auto& relayed = files.emplace_back();
        if (key.device == 0 || is_remote(key)) continue;
        if (int file = kept.find(image.pid, key); file >= 0)
            relayed = {readable_file(image.pid, file, file_server), kept.watch_of(image.pid, key)};
        if (!relayed.file) return fail("a file that it maps can't be opened any more");
    }
    return files;
}

Result<std::vector<RelayedFile>> files_of_checkpoint(const Checkpoint& checkpoint, Image& image, KeptFiles& kept,
                                                     FileServer& file_server) {
    std::vector<RelayedFile> files;
    for (const auto& file : checkpoint.files) {
        auto index = static_cast<int32_t>(files.size());
        auto key = image.files.at(files.size());
        if (!file) {
            auto count = image.files.size();
            if (!is_remote(key)) make_anonymous(image, index);
            if (image.files.size() == count) files.emplace_back();
            continue;
        }
        auto& relayed =
            files.emplace_back(readable_file(image.pid, file->get(), file_server), kept.watch_of(image.pid, key));
        if (!relayed.file) return fail("a file that it maps can't be opened any more");
        for (const auto& region : image.regions) {
            if (region.file != index || region.kind == RegionKind::file) continue;
            // Nobody has watched a file that the guest has unmapped since its checkpoint.
            if ((region.prot & PROT_WRITE) || kept.find(image.pid, key) < 0) return fail("it has mapped a file shared");
            relayed.watch = KeptFiles::Watch::shared;
        }
    }
    return files;
}

}  // namespace omx
