#include "supervisor/cli/mount/inode_table.h"

#include <fcntl.h>

namespace omx {

using namespace files;

FileResponse MountedHandle::ask(const MountedFile& file, FileRequest request) {
    request.target = {handle_};
    auto response = node_.ask(request);
    if (response.error == kUnknownHandle) {
        if (has_state_ || is_dirty_ || (file.has_had_locks && (flags_ & O_ACCMODE) != O_RDONLY)) return {EIO};
        if (std::lock_guard guard(reopening_); handle_ == request.target.handle) {
            auto opened = node_.ask({.op = Op::open, .target = file.target(), .values = {flags_ & ~O_TRUNC}});
            if (opened.error) return opened;
            handle_ = static_cast<uint64_t>(opened.values[0]);
        }
        request.target = {handle_};
        response = node_.ask(request);
    }
    if (response.error) return response;
    if (request.op == Op::flock || (request.op == Op::set_lock && request.values[1] != F_UNLCK)) has_state_ = true;
    if (request.op == Op::read && request.values[2] && (flags_ & O_ACCMODE) == O_RDWR) has_state_ = true;
    if (request.op == Op::write || request.op == Op::sync) is_dirty_ = request.op == Op::write;
    return response;
}

void MountedHandle::send_later(FileRequest request) {
    request.target = {handle_};
    node_.lease().send_later(request);
}

uint64_t MountedHandle::lend() {
    if ((flags_ & O_ACCMODE) != O_RDONLY) has_state_ = true;
    return handle_;
}

// Two exports of one directory may have different rights, so their files are kept apart.
InodeTable::Identity InodeTable::identity_of(const MountedFile& file) {
    return {file.node, file.path.substr(0, file.path.find('/')), file.inode, file.generation};
}

uint64_t InodeTable::remember(MountedFile file, bool is_new) {
    std::lock_guard guard(mutex_);
    auto& id = ids_[identity_of(file)];
    if (!id || is_new) id = ++last_number_;
    auto& entry = entries_[id];
    by_path_.erase({entry.file.node, entry.file.path, id});
    by_path_.insert({file.node, file.path, id});
    file.has_had_locks = entry.file.has_had_locks;
    entry = {std::move(file), entry.lookups + 1};
    return id;
}

void InodeTable::forget(uint64_t id, uint64_t lookups) {
    std::lock_guard guard(mutex_);
    auto found = entries_.find(id);
    if (found == entries_.end()) return;
    found->second.lookups -= std::min(lookups, found->second.lookups);
    if (found->second.lookups > 0) return;
    const auto& file = found->second.file;
    if (auto known = ids_.find(identity_of(file)); known != ids_.end() && known->second == id) ids_.erase(known);
    by_path_.erase({file.node, file.path, id});
    entries_.erase(found);
}

MountedFile InodeTable::find(uint64_t id) {
    std::lock_guard guard(mutex_);
    auto found = entries_.find(id);
    return found == entries_.end() ? MountedFile() : found->second.file;
}

void InodeTable::on_renamed(const FileNode* node, const std::string& from, const std::string& to, bool exchanged) {
    std::lock_guard guard(mutex_);
    std::map<uint64_t, std::string> moved;
    auto collect = [&](const std::string& old, const std::string& now) {
        for (auto at = by_path_.lower_bound({node, old, 0}); at != by_path_.end(); ++at) {
            const auto& [its_node, path, id] = *at;
            if (its_node != node || !path.starts_with(old)) break;
            if (path.size() == old.size() || path[old.size()] == '/') moved[id] = now + path.substr(old.size());
        }
    };
    collect(from, to);
    if (exchanged) collect(to, from);
    for (const auto& [id, path] : moved) {
        by_path_.erase({node, std::exchange(entries_[id].file.path, path), id});
        by_path_.insert({node, path, id});
    }
}

void InodeTable::note_lock(uint64_t id) {
    std::lock_guard guard(mutex_);
    if (auto found = entries_.find(id); found != entries_.end()) found->second.file.has_had_locks = true;
}

uint64_t InodeTable::add_handle(uint64_t id, std::shared_ptr<MountedHandle> handle) {
    std::lock_guard guard(mutex_);
    handles_[{id, ++last_number_}] = std::move(handle);
    return last_number_;
}

std::shared_ptr<MountedHandle> InodeTable::handle(uint64_t id, uint64_t number) {
    std::lock_guard guard(mutex_);
    auto found = number ? handles_.find({id, number}) : handles_.lower_bound({id, 0});
    return found != handles_.end() && found->first.first == id ? found->second : nullptr;
}

std::shared_ptr<MountedHandle> InodeTable::take_handle(uint64_t id, uint64_t number) {
    std::lock_guard guard(mutex_);
    auto entry = handles_.extract({id, number});
    return entry ? std::move(entry.mapped()) : nullptr;
}

}  // namespace omx
