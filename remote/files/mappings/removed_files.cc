#include "remote/files/mappings/removed_files.h"

#include <set>

#include "loader/os/process_locks.h"

namespace omx {

std::vector<FileId> RemovedFiles::take_unmapped(Guests& guests, GuestProcess* caller, const Questions& ask) {
    auto remains = [&](const Mapping& mapping) {
        auto* owner = guests.process(mapping.pid);
        return owner && (owner != caller || owner->memory.file_at(mapping.address) == mapping.on_node);
    };
    std::set<FileId> missing;
    for (auto& [file, mapping] : files_) {
        if (remains(mapping)) continue;
        mapping = {};
        if (!ask.may_be_mapped_soon(file)) missing.insert(file);
    }
    const auto unanswered = unanswered_questions();
    for (const auto& [pid, process] : guests.processes()) {
        if (missing.empty()) break;
        for (const auto& entry : maps_of(pid)) {
            const auto* key = entry.inode ? ask.file_of(entry.id()) : nullptr;
            if (key && missing.erase({key->device, key->inode}))
                files_[{key->device, key->inode}] = {pid, entry.start, entry.id()};
        }
    }
    if (unanswered_questions() != unanswered) return {};
    for (auto file : missing) files_.erase(file);
    return {missing.begin(), missing.end()};
}

}  // namespace omx
