// One fact about the program of a process, which is asked at every exec. `kServed` has it for a served file. `kRead`
// reads it in a local one, and this class remembers the answer.
#pragma once
#include <fcntl.h>
#include <fmt/core.h>
#include <sys/stat.h>

#include <map>

#include "loader/os/mount_kinds.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/process/records/served_programs.h"

namespace omx {

template <class Fact, Fact ServedProgram::* kServed, Fact (*kRead)(int executable)>
class ProgramFact {
public:
    Fact of(HomePid pid) {
        constexpr size_t kRemembered = 4096;
        if (auto served = has_seen_file_servers() ? served_program_of(pid) : std::nullopt) return (*served).*kServed;
        const auto path = fmt::format("/proc/{}/exe", pid.value);
        struct stat file{};
        if (stat(path.c_str(), &file) < 0) return {};
        if (known_.size() >= kRemembered) known_.clear();
        auto [entry, is_new] =
            known_.try_emplace({file.st_dev, file.st_ino, file.st_ctim.tv_sec, file.st_ctim.tv_nsec});
        if (is_new) entry->second = kRead(UniqueFd(open(path.c_str(), O_RDONLY | O_CLOEXEC)).get());
        return entry->second;
    }

private:
    std::map<std::tuple<uint64_t, uint64_t, int64_t, int64_t>, Fact> known_;  // By device, inode and ctime.
};

}  // namespace omx
