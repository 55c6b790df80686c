// Decodes a frame as the body that its handler takes, and calls the handler. A malformed frame reaches no handler.
#pragma once
#include "protocol/transport/link.h"

namespace omx {

template <class Component, class Body>
Status decode_and_call(const Frame& frame, Component& component, void (Component::*handler)(const Body&)) {
    auto body = OMX_VALUE(decode<Body>(frame.body));
    (component.*handler)(body);
    return {};
}

template <class Component, class Body>
Status decode_and_call(const Frame& frame, Component& component, void (Component::*handler)(uint64_t id, const Body&)) {
    auto body = OMX_VALUE(decode<Body>(frame.body));
    (component.*handler)(frame.id, body);
    return {};
}

}  // namespace omx
