#include "remote/files/contents/memory_file.h"

#include <sys/mman.h>

namespace omx {

Result<MemoryFile> MemoryFile::make(const char* name, uint64_t bytes) {
    UniqueFd writer(memfd_create(name, MFD_CLOEXEC | MFD_ALLOW_SEALING));
    if (!writer || ftruncate(writer.get(), static_cast<off_t>(bytes)) < 0)
        return fail_errno(fmt::format("a memfd of {} bytes", bytes));
    UniqueFd reader(open(fmt::format("/proc/self/fd/{}", writer.get()).c_str(), O_RDONLY | O_CLOEXEC));
    if (!reader) return fail_errno("opening a memfd read-only");
    return MemoryFile{std::move(writer), std::move(reader)};
}

Status MemoryFile::seal() const {
    return fcntl(writer.get(), F_ADD_SEALS, kSeals | F_SEAL_SEAL) < 0 ? fail_errno("sealing a memfd") : Status();
}

}  // namespace omx
