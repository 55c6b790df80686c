#include "supervisor/base/os/unnamed_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

namespace omx {

// NFS and some other file systems lack O_TMPFILE.
UniqueFd create_without_name(const std::string& directory) {
    UniqueFd file(open(directory.c_str(), O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600));
    if (file || (errno != EOPNOTSUPP && errno != EISDIR)) return file;
    auto path = directory + "/omxsup-XXXXXX";
    file.reset(mkostemp(path.data(), O_CLOEXEC));
    if (file) unlink(path.c_str());
    return file;
}

}  // namespace omx
