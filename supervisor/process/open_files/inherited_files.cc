#include "supervisor/process/open_files/inherited_files.h"

#include <set>

#include "loader/dump/held_files.h"

namespace omx {

std::vector<FileId> find_inherited_files(HomePid starter, const std::vector<HeldProcess>& held) {
    std::vector holders{HomeTid(starter.value)};
    for (const auto& process : held)
        if (process.runs && !process.is_restored && !process.threads.empty())
            holders.push_back(process.threads.front());
    std::set<FileId> files;
    for (const auto holder : holders)
        for (const auto& [name, number] : descriptors_by_name(holder))
            if (const auto file = cached_id_of(holder, number)) files.insert(*file);
    return {files.begin(), files.end()};
}

}  // namespace omx
