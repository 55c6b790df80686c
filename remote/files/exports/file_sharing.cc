#include "remote/files/exports/file_sharing.h"

#include <algorithm>

#include "protocol/base/waiting.h"

namespace omx {

FileSharing::Use* FileSharing::find(const Handle& handle) {
    auto users = files_.find(handle.file);
    if (users == files_.end()) return nullptr;
    auto use = users->second.find(handle.client);
    return use != users->second.end() && use->second.handles.contains(handle.number) ? &use->second : nullptr;
}

bool FileSharing::open(const Handle& handle, bool writes) {
    std::lock_guard guard(mutex_);
    auto& users = files_[handle.file];
    auto excludes_it = [&](auto& user) { return user.first != handle.client && user.second.is_reserved; };
    if (writes && std::ranges::any_of(users, excludes_it)) return false;
    users[handle.client].handles[handle.number].writes = writes;
    return true;
}

bool FileSharing::close(const Handle& handle) {
    std::lock_guard guard(mutex_);
    auto* use = find(handle);
    if (!use) return false;
    use->handles.erase(handle.number);
    if (!use->handles.empty()) return false;
    auto& users = files_.at(handle.file);
    users.erase(handle.client);
    if (users.empty()) files_.erase(handle.file);
    return true;
}

bool FileSharing::grant_direct_access(const Handle& handle, UniqueFd tie) {
    std::lock_guard guard(mutex_);
    auto* use = find(handle);
    if (!use || !tie) return false;
    auto& open = use->handles.at(handle.number);
    if (use->is_reserved || (use->caches && open.writes)) return false;
    std::erase_if(open.ties, [](auto& each) { return has_hung_up(each.get()); });
    open.ties.push_back(std::move(tie));
    return true;
}

void FileSharing::note_cache(const Handle& handle) {
    std::lock_guard guard(mutex_);
    auto* use = find(handle);
    if (!use || std::exchange(use->caches, true)) return;
    for (auto& [number, open] : use->handles)
        if (open.writes) open.ties.clear();
}

bool FileSharing::reserve(const Handle& handle) {
    std::lock_guard guard(mutex_);
    auto* use = find(handle);
    if (!use) return false;
    if (use->is_reserved) return true;
    for (const auto& [client, other] : files_.at(handle.file))
        if (client != handle.client &&
            std::ranges::any_of(other.handles, [](auto& each) { return each.second.writes; }))
            return false;
    for (auto& [number, open] : use->handles) open.ties.clear();
    return use->is_reserved = true;
}

void FileSharing::cancel_reservation(const Handle& handle) {
    std::lock_guard guard(mutex_);
    if (auto* use = find(handle)) use->is_reserved = false;
}

}  // namespace omx
