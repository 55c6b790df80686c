// Taking the image of a process that runs at home, wherever its threads stand, so that it can go on elsewhere. A new
// program is another matter: it has hardly any memory of its own yet (capture.h).
#pragma once
#include "loader/dump/capture.h"
#include "loader/dump/captured_memory.h"
#include "loader/dump/common_files.h"

namespace omx {

// A file that it has mapped shared and that others can change. The image's key of it, number `index`, is to be what the
// node is told.
struct CommonFile {
    size_t index = 0;
    UniqueFd file;                     // opened with the rights of its mappings
    bool writable = false;
};

// Memory that it shares with others and that has no file: its key, number `index`, is to get the inode that they all name it by.
struct CommonMemory { size_t index = 0; FileId id; };

// Its image lacks threads, signal actions and the exact brk, and has nearly no contents.
struct HomeCapture : CapturedMemory {
    std::vector<AddressRange> kept;    // stack and this machine's vDSO, which its deputy keeps
    uint64_t vdso = 0;                 // the latter's start
    std::vector<CommonFile> common;
    std::vector<CommonMemory> memory;
};

// The files behind the mappings of a process that runs, as far as an image of it will name them.
std::vector<FileKey> files_mapped_by(HomePid, const FileRegistrar&, const FoundFiles& = {});

// What may become of a shared mapping.
struct SharingRules {
    std::function<bool(int file)> may_be_copied;             // It is read-only, and each change will be noticed.
    std::function<std::string(int file)> why_not_exclusive;  // Empty if no other process could use it meanwhile.
    bool may_be_remote = false;                              // Small mappings may stay at home.
};

// All its threads are in a ptrace stop, and those of all who leave with it, as `others` knows them.
// An error says why it can't leave.
Result<HomeCapture> capture_at_home(HomePid, Others& others, const FileRegistrar&, const SharingRules&,
                                    const FoundFiles& = {});

}  // namespace omx
