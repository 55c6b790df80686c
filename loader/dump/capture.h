// Taking the image of a stopped process at home.
#pragma once
#include "loader/image/image.h"
#include "loader/procfs/maps.h"
#include "protocol/base/unique_fd.h"
#include <functional>

namespace omx {

// A file that the image maps, opened read-only on the very inode that is mapped; the callee keeps it and gives its key.
using FileRegistrar = std::function<Result<FileKey>(UniqueFd file, const std::string& path)>;

// Captures `pid`, which is in a ptrace stop right after a successful execve (system-call-exit stop), with one thread.
// Reads /proc/PID/{maps,pagemap,mem,stat,status,auxv,comm}. Nothing in the process changes.
// An error says why it can't leave (32-bit program, unknown mapping …).
Result<Image> capture_exec(HomePid pid, const FileRegistrar&);

// What of an image is neither memory nor threads nor signals: layout, auxv, name, personality, limits.
class ProcDir;
Status capture_facts(const ProcDir&, Image&);

// fstat plus the racy-git rule; regular files only. handle is 0, the caller sets it.
Result<FileKey> key_of(int fd);

}  // namespace omx
