// Taking the image of a stopped process at home.
#pragma once
#include "loader/image/image.h"
#include "loader/procfs/mapped_file_id.h"
#include "protocol/base/unique_fd.h"
#include <functional>
#include <map>
#include <memory>

namespace omx {

// A file that the image maps, opened read-only on the very inode that is mapped; the callee keeps it and gives its key.
using FileRegistrar = std::function<Result<FileKey>(UniqueFd file, const std::string& path)>;

// The mapped files that only a file server could find. A registrar gets a served one as
// an O_PATH descriptor.
struct FoundFile {
    std::shared_ptr<UniqueFd> path;
    bool is_served = false;
    bool is_steady = false;            // No process of this machine can write to it.
};
using FoundFiles = std::map<MappedFileId, FoundFile>;

// Captures `pid`, which is in a ptrace stop right after a successful execve (system-call-exit stop), with one thread.
// Reads /proc/PID/{maps,pagemap,mem,stat,status,auxv,comm}. Nothing in the process changes.
// An error says why it can't leave (32-bit program, unknown mapping …).
Result<Image> capture_exec(HomePid pid, const FileRegistrar&, const FoundFiles& = {});

class ProcDir;
// The memory layout, the auxv and the name.
Status capture_layout(const ProcDir&, Image&);
// What of an image is neither memory nor threads nor signals: the above, personality and limits.
Status capture_facts(const ProcDir&, Image&);

// fstat, or for an O_PATH descriptor the cached attributes, plus the racy-git rule; regular files only. handle is 0, the caller sets it.
Result<FileKey> key_of(int fd);

}  // namespace omx
