// The files behind a process's mappings, opened on the very inodes that are mapped and registered once each.
#pragma once
#include "loader/dump/capture.h"
#include "loader/dump/original_files.h"
#include "loader/procfs/proc_files.h"
#include <map>

namespace omx {

// Whether this open file is the one behind that mapping.
bool is_mapped_there(int fd, const MapsEntry&);

class MappedFiles {
public:
    MappedFiles(const ProcDir& process, const FileRegistrar& registrar)
        : process_(process), registrar_(registrar), originals_(process.pid(), HomeTid(process.pid().value)) {}

    // What an entry of a private file mapping became. index -1: the file can't be opened (execute-only, deleted …),
    // so that its contents must travel as memory.
    struct Use { int32_t index = -1; int fd = -1; };
    Result<Use> use(const MapsEntry&);
    OriginalFiles& originals() { return originals_; }
    std::vector<FileKey> take_keys() { return std::move(keys_); }

private:
    struct Known { Use use; UniqueFd fd; };
    UniqueFd open(const MapsEntry&) const;
    const ProcDir& process_;
    const FileRegistrar& registrar_;
    OriginalFiles originals_;
    std::map<std::pair<uint64_t, uint64_t>, Known> known_;     // by device and inode of the map
    std::vector<FileKey> keys_;
};

}  // namespace omx
