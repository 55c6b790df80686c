#include "remote/files/exports/client_files.h"

#include <fcntl.h>
#include <sys/random.h>

namespace omx {

using namespace files;

// Direct access ends before the locks do.
ClientFiles::~ClientFiles() {
    for (const auto& [handle, open] : open_) sharing_.close(open.shared);
}

FileResponse ClientFiles::add(ExportedFile file, int flags, bool is_open) {
    FileSharing::Handle shared{file.id(), number_};
    if (getrandom(&shared.number, sizeof shared.number, 0) != sizeof shared.number || !shared.number) return {ENFILE};
    if (!sharing_.open(shared, flags & (O_ACCMODE | O_TRUNC))) return {EBUSY};
    int opened = is_open ? file.fd() : open(file.link().c_str(), flags), error = errno;
    if (!is_open) file.file = std::make_shared<UniqueFd>(opened);
    auto response = opened < 0 ? FileResponse{error} : file.attributes();
    std::lock_guard guard(mutex_);
    if (!response.error && open_.size() >= kMaxOpenFiles) response = {ENFILE};
    if (response.error) {
        if (sharing_.close(shared)) locks_.admit_others(shared.file);
        return response;
    }
    open_.emplace(shared.number, Open{std::move(file), shared});
    response.values = {static_cast<int64_t>(shared.number)};
    return response;
}

std::expected<ExportedFile, int> ClientFiles::find(uint64_t handle) {
    std::lock_guard guard(mutex_);
    auto found = open_.find(handle);
    if (found == open_.end()) return std::unexpected(kUnknownHandle);
    return found->second.file;
}

void ClientFiles::release(uint64_t handle) {
    std::lock_guard guard(mutex_);
    auto entry = open_.extract(handle);
    if (!entry) return;
    bool was_last = sharing_.close(entry.mapped().shared);
    locks_.release(handle);
    if (was_last) locks_.admit_others(entry.mapped().shared.file);
}

FileResponse ClientFiles::lock(const ExportedFile& file, const FileRequest& request) {
    std::lock_guard guard(mutex_);
    return locks_.serve(file, request);
}

// FUSE does not report mappings. Only a file that is open for reading and writing can have one that changes it.
int ClientFiles::allow_cache(uint64_t handle) {
    std::lock_guard guard(mutex_);
    auto found = open_.find(handle);
    if (found == open_.end()) return kUnknownHandle;
    const auto& [file, shared] = found->second;
    sharing_.note_cache(shared);
    if ((fcntl(file.fd(), F_GETFL) & O_ACCMODE) != O_RDWR) return 0;
    if (!sharing_.reserve(shared)) return EBUSY;
    int error = locks_.exclude_others(file);
    if (error) sharing_.cancel_reservation(shared);
    return error;
}

UniqueFd ClientFiles::open_for_worker(uint64_t handle, int tie) {
    std::lock_guard guard(mutex_);
    auto found = open_.find(handle);
    if (found == open_.end() || !S_ISREG(found->second.file.attributes().facts.st_mode) ||
        !sharing_.grant_direct_access(found->second.shared, UniqueFd(fcntl(tie, F_DUPFD_CLOEXEC, 0))))
        return {};
    return found->second.file.open_again();
}

}  // namespace omx
