#pragma once
#include <algorithm>

#include "protocol/recorder/flight_recorder.h"

// Counts the violations that state machines have recorded since its construction.
class Violations {
public:
    [[nodiscard]] int count() const {
        const auto& recorder = omx::flight_recorder();
        int found = 0;
        for (size_t i = recorder.size() - std::min(recorder.size(), recorder.total() - first_); i < recorder.size();
             i++)
            found += recorder[i].event == omx::FlightEvent::violation;
        return found;
    }

private:
    uint64_t first_ = omx::flight_recorder().total();
};
