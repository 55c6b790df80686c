#include "supervisor/files/cache/shared_offsets.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>

#include "loader/dump/held_files.h"
#include "loader/os/local_files.h"
#include "loader/os/process_locks.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

bool may_share_offset(HomePid pid, const cache::InheritedDescriptor& descriptor, const ProcessTable& table) {
    if (!S_ISREG(descriptor.facts.st_mode) && !S_ISDIR(descriptor.facts.st_mode)) return false;
    auto link = fmt::format("/proc/{}/fd/{}", pid.value, descriptor.fd);
    // The node holds a shared offset only for readers.
    if (is_open_for_writing(HomeTid(pid.value), descriptor.fd)) return false;
    std::error_code error;
    auto name = std::filesystem::read_symlink(link, error);
    auto unanswered = unanswered_questions();
    bool is_held = std::ranges::any_of(table.processes(), [&](const auto& other) {
        return other.first != pid && other.second->state.is_remote() &&
               descriptors_unless_locked(HomeTid(other.first.value)).contains(name.native());
    });
    // The file may have been renamed during the search.
    return is_held || unanswered_questions() != unanswered || error ||
           name != std::filesystem::read_symlink(link, error);
}

}  // namespace

void withhold_shared_offsets(cache::ProgramState& state, const ProcessTable& table) {
    for (const auto& descriptor : state.descriptors)
        if (descriptor.fd < state.descriptor_limit && may_share_offset(state.pid, descriptor, table))
            state.descriptor_limit = descriptor.fd;
    std::erase_if(state.descriptors, [&](const auto& each) { return each.fd >= state.descriptor_limit; });
}

}  // namespace omx
