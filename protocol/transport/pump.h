// Copies a byte stream in both directions, for the two ends of an ssh tunnel.
#pragma once

namespace omx {

// Both descriptors may be the same socket. The pump makes them non-blocking.
struct PumpEnd {
    int in, out;
};

struct PumpOutcome {
    bool first_ended = false;   // Otherwise the second end's input ended.
    bool second_spoke = false;  // At least one byte came from the second end.
};

// Returns when one end's input has ended and all of it has been passed on. If an end takes no more, what is meant for
// it is dropped, but its own last bytes are still delivered. SIGPIPE must be ignored.
PumpOutcome pump(PumpEnd first, PumpEnd second);

}  // namespace omx
