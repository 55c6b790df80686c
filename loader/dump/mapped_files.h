// The files behind a process's mappings, opened on the very inodes that are mapped and registered once each.
#pragma once
#include "loader/dump/capture.h"
#include "loader/dump/original_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/procfs/proc_files.h"
#include <map>

namespace omx {

// Paths below /proc/PID that may lead to it.
std::vector<std::string> ways_to_mapped_file(const MapsEntry&);

class MappedFiles {
public:
    MappedFiles(const ProcDir& process, const FileRegistrar& registrar, const FoundFiles& found)
        : process_(process), registrar_(registrar), found_(found), mounts_(HomeTid(process.pid().value)), originals_(process.pid(), HomeTid(process.pid().value)) {}

    // What an entry of a private file mapping became. index -1: the file can't be opened (execute-only, deleted …),
    // so that its contents must travel as memory.
    struct Use { int32_t index = -1; };
    Result<Use> use(const MapsEntry&);
    // For one whose file can't be opened: a new file with what the mapping shows now, from offset 0.
    Result<Use> use_copy_of(const MapsEntry&);
    bool is_served(const MapsEntry&);
    // Null if no file server was needed for it, or if that has not found it.
    const FoundFile* found(const MapsEntry&);
    MappedFileId id_of(const MapsEntry& e) { return MappedFileId::of(e, mounts_); }
    OriginalFiles& originals() { return originals_; }
    std::vector<FileKey> take_keys() { return std::move(keys_); }

private:
    UniqueFd open(const MapsEntry&);
    const ProcDir& process_;
    const FileRegistrar& registrar_;
    const FoundFiles& found_;
    MountView mounts_;
    OriginalFiles originals_;
    std::map<MappedFileId, Use> known_;
    std::vector<FileKey> keys_;
};

}  // namespace omx
