#include "protocol/cluster/daemon_messages.h"

namespace omx {

void DaemonMessage::encode(Writer& out) const {
    out.put(kVersion);
    codec::put(out, body);
}

Result<DaemonMessage> DaemonMessage::decode(View bytes) {
    Reader in(bytes);
    if (in.get<uint16_t>() != kVersion) return fail("the daemon is of another release: restart `omxsup node`");
    DaemonMessage message;
    codec::get(in, message.body);
    if (!in.finished()) return fail("a message between the daemon and a client is malformed");
    return message;
}

}  // namespace omx
