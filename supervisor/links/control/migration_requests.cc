#include "supervisor/links/control/migration_requests.h"

namespace omx {

using namespace std::chrono;

void MigrationRequests::tell_how_far(HomePid pid, uint64_t bytes, nanoseconds stood_still) {
    auto still_us = static_cast<uint64_t>(duration_cast<microseconds>(stood_still).count());
    for (auto& a : askers_)
        if (a.pid == pid) a.bytes = bytes, a.still_us = still_us;
}

}  // namespace omx
