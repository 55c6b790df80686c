#include "protocol/event/load.h"

#include <fcntl.h>

#include <cstdlib>
#include <cstring>

namespace omx {

Load::Load() : file_(open("/proc/loadavg", O_RDONLY | O_CLOEXEC)) {}

// The fourth field (proc(5)): tasks runnable now / tasks.
unsigned Load::runnable() const {
    char text[128];
    auto n = pread(file_.get(), text, sizeof text - 1, 0);
    if (n <= 0) return 0;
    text[n] = 0;
    const char* at = text;
    for (int field = 0; field < 3 && at; field++) at = (at = strchr(at, ' ')) ? at + 1 : nullptr;
    return at ? static_cast<unsigned>(strtoul(at, nullptr, 10)) : 0;
}

}  // namespace omx
