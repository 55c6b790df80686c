// What a program asks next about a file that it has just opened, and a loader about a library. It travels behind home's
// answer to that open, or to the read of a library's headers, and the node needn't ask (remote/fs/read_ahead.cc).
#pragma once
#include "protocol/wire/frames.h"
#include <fcntl.h>
#include <optional>
#include <string>
#include <sys/stat.h>

namespace omx {

struct FileAhead {
    static constexpr size_t kMostBytes = 32 << 10, kHeaders = 4096;
    struct stat facts{};        // as the kernel gives them, which is the same on both ends
    int32_t flags = 0;          // as F_GETFL says
    bool plain = false;         // a file or directory as others: to close what was opened for reading can't fail
    View beginning;             // of a small file all of it, of a small directory all names (dirents.h), of a library its headers; or nothing
    struct Library {
        FileKey file;
        bool executable = false;        // it may be mapped with PROT_EXEC
    };
    std::optional<Library> lib;
    // Where it lies, without links, if all this holds until the name there is taken back (names.h). Else empty.
    std::string path;
    // With O_DIRECT a read may be refused for where its buffer lies.
    static bool reads_only(uint64_t open_flags) { return !(open_flags & (O_ACCMODE | O_CREAT | O_TRUNC | O_DIRECT)); }
    // Whether another open, with these flags, gives just the same: to read a file, or to list a directory as opendir(3) does.
    bool holds_for(uint64_t open_flags) const;
    bool is_directory() const { return S_ISDIR(facts.st_mode); }
    bool is_whole() const { return !beginning.empty() && (is_directory() || beginning.size() == static_cast<size_t>(facts.st_size)); }
    void encode(Writer&) const;
    static Result<FileAhead> decode(View);
};

}  // namespace omx
