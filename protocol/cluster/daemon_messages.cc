#include "protocol/cluster/daemon_messages.h"

namespace omx {

Result<DaemonMessage> DaemonMessage::decode(View bytes) {
    if (Reader(bytes).get<uint16_t>() != kVersion)
        return fail("the daemon is of another release: restart `omxsup node`");
    return omx::decode<DaemonMessage>(bytes);
}

}  // namespace omx
