#include "remote/links/home/home_session.h"

#include "remote/base/debug.h"

namespace omx {

void HomeSession::say_ending(uint64_t id) {
    is_ending_ = true;
    link_.send(FrameType::ending, id, View());
}

void HomeSession::link_ended(const Error& why) {
    if (ended_) return;
    OMX_DEBUG("the link has ended: {}", why.what);
    ended_ = why;
    loop_.unwatch_readable(link_.fd());
}

}  // namespace omx
