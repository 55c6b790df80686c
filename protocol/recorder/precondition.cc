#include "protocol/recorder/precondition.h"

#include "protocol/recorder/flight_recorder.h"

namespace omx {

bool expect_at_line(bool holds, pid_t id, unsigned line) {
    if (!holds) record_event(FlightEvent::violation, id, kViolatedLine + line);
    return holds;
}

}  // namespace omx
