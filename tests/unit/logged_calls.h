// Makes system calls under an undo log, in a directory of their own. The test's own process stands for the deputy.
#pragma once
#include <doctest/doctest.h>
#include <sys/syscall.h>

#include <filesystem>

#include "supervisor/checkpoints/undo/undo_log.h"

namespace omx {

struct LoggedCalls {
    LoggedCalls() { std::filesystem::create_directory(directory); }
    ~LoggedCalls() { std::filesystem::remove_all(directory); }
    LoggedCalls(const LoggedCalls&) = delete;
    LoggedCalls& operator=(const LoggedCalls&) = delete;

    // False if the call would expose the guest.
    bool makes(uint32_t nr, const CallArgs& args, const std::function<void()>& meanwhile = [] {}) {
        const CallHead call{HomeTid(getpid()), nr, args};
        const HomeCall made{.nr = nr, .guest = args, .deputy = args};
        const auto memory = [](uint64_t address, size_t) { return std::bit_cast<const std::byte*>(address); };
        const auto paths = paths_of(made, memory);
        const auto kind = class_of(nr, args);
        if (kind > CallClass::makes_thread && !undo.admit(context, call, kind, paths)) return false;
        meanwhile();
        result = syscall(nr, args[0], args[1], args[2], args[3], args[4]);
        if (result < 0) result = -errno;
        return undo.complete(context, call.tid, result) &&
               undo.note_lookups(context, call, paths, answer_of(made, result, memory));
    }
    bool writes(int fd) { return makes(SYS_write, {static_cast<uint64_t>(fd), std::bit_cast<uint64_t>(&"new"), 3}); }

    std::filesystem::path directory = std::filesystem::temp_directory_path() / fmt::format("omxsup-undo-{}", getpid());
    UniqueFd pidfd{static_cast<int>(syscall(SYS_pidfd_open, getpid(), 0))};
    std::unique_ptr<Loop> loop = Loop::make().value();
    PrivateFiles private_files{*loop, [] {}};
    HolderScan scan;
    FileSharers sharers;
    UndoLog::Context context{HomePid(getpid()), pidfd.get(), private_files, scan, sharers, false, false, false, true};
    UndoLog undo;
    int64_t result = 0;  // Of the last call.
};

}  // namespace omx
