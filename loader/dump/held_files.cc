#include "loader/dump/held_files.h"

#include <dirent.h>
#include <fmt/core.h>
#include <unistd.h>

#include <array>
#include <charconv>
#include <climits>
#include <memory>
#include <set>

#include "loader/os/mount_kinds.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_status.h"
#include "loader/procfs/descriptor_info.h"

namespace omx {

std::multimap<std::string, int> descriptors_by_name(HomeTid tid) {
    std::multimap<std::string, int> all;
    std::unique_ptr<DIR, int (*)(DIR*)> entries(opendir(fmt::format("/proc/{}/fd", tid.value).c_str()), closedir);
    std::array<char, PATH_MAX> name;
    int directory = entries ? dirfd(entries.get()) : -1;
    while (auto entry = directory >= 0 ? readdir(entries.get()) : nullptr) {
        std::string_view digits = entry->d_name;
        int number = 0;
        if (std::from_chars(digits.begin(), digits.end(), number).ec != std::errc()) continue;
        auto length = readlinkat(directory, entry->d_name, name.data(), name.size());
        if (length > 0) all.emplace(std::string(name.data(), static_cast<size_t>(length)), number);
    }
    return all;
}

std::multimap<std::string, int> descriptors_unless_locked(HomeTid tid) {
    return find_unless_locked(tid, [tid] { return descriptors_by_name(tid); })
        .value_or(std::multimap<std::string, int>());
}

std::multimap<FileId, int> descriptors_by_file(HomeTid tid) {
    std::multimap<FileId, int> all;
    for (const auto& [name, number] : descriptors_by_name(tid)) {
        struct stat file{};
        if (cached_stat(fmt::format("/proc/{}/fd/{}", tid.value, number), file) && S_ISREG(file.st_mode))
            all.emplace(FileId{file.st_dev, file.st_ino}, number);
    }
    return all;
}

// A process may fork and exit while the others are read. On a busy machine there are always new ones, but a holder
// could hide only by forking and exiting in every round.
HolderSearch search_holders(const std::function<bool(HomePid)>& is_holder) {
    constexpr int kMaxRounds = 8;
    const auto unanswered = unanswered_questions();
    std::set<HomePid> seen;
    for (int round = 0; round < kMaxRounds; round++) {
        const auto known = seen.size();
        for (auto pid : all_processes())
            if (seen.insert(pid).second && is_holder(pid)) return HolderSearch::found;
        if (seen.size() == known) break;
    }
    return unanswered_questions() == unanswered ? HolderSearch::none : HolderSearch::incomplete;
}

Status holds_no_fanotify(HomePid pid) {
    if (descriptors_by_name(HomeTid(pid.value)).contains("anon_inode:[fanotify]")) return fail("it uses fanotify");
    return {};
}

uint64_t signalfd_signals(HomePid pid) {
    uint64_t signals = 0;
    for (const auto& [name, fd] : descriptors_by_name(HomeTid(pid.value)))
        if (name == "anon_inode:[signalfd]") signals |= DescriptorInfo(pid, fd).number("sigmask", 16);
    return signals;
}

}  // namespace omx
