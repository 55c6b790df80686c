#include "supervisor/files/mappings/copy_guard.h"

#include <fcntl.h>

#include "protocol/delegation/mapping_messages.h"
#include "supervisor/files/cache/snapshots.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

// The kernel does not count the first descriptor of a memfd as a writer, and a file server gives no leases.
bool may_map_copy(int file, Features features) {
    struct stat facts{};
    if (fstat(file, &facts) < 0 || !S_ISREG(facts.st_mode) || (fcntl(file, F_GETFL) & O_ACCMODE) != O_RDONLY)
        return false;
    bool is_allowed = features.has(Feature::large_mappings) && facts.st_nlink > 0;
    if (SharedFiles::one_page_cache(file))
        return (is_allowed || (facts.st_nlink > 0 && is_steady(file))) && prepare_to_watch(file);
    bool is_large = is_allowed && std::cmp_greater(facts.st_size, kMaxSharedBytes);
    return is_ordinary_file(file) && (is_large || is_steady(file));
}

CopyGuard::CopyGuard(const CopyGuardDeps& deps) : CopyGuardDeps(deps), next_check_(loop_, [this] { check(); }) {
    link_.lead_each_by(FrameType::mapping, [this] { return reports(); });
    kept_.run_in(loop_, [this] { check(); });
}

// The next call of a single thread proves that its mapping exists. With several threads, only the node's maps do.
Bytes CopyGuard::reports() {
    Bytes body;
    kept_.follow_modifications();
    for (auto [device, inode] : kept_.take_removed())
        codec::append<mapping::FromHome>(body, mapping::Removed{device, inode});
    for (auto& copy : kept_.copies()) {
        if (!next_check_.is_set()) next_check_.ring_in(std::chrono::seconds(1));
        auto& key = copy.key();
        auto is_finished = [&](const WatchedCopy::Grant& grant) {
            auto* p = table_.process(grant.pid);
            return !p || !kept_.is_watched(grant.pid, key) || (p->threads.size() == 1 && p->calls > grant.calls);
        };
        if (copy.is_in_use() && copy.is_report_due(is_finished))
            codec::append<mapping::FromHome>(body, mapping::Stale{key.device, key.inode, key.mtime_ns});
    }
    return body;
}

void CopyGuard::check() {
    kept_.follow_modifications();
    for (auto& copy : kept_.copies())
        if (copy.is_stale()) copy.report_again();
    if (link_.fd() >= 0) link_.send_leader();
}

}  // namespace omx
