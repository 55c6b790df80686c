// Shows on a terminal how far a save or a restore is, and turns ^C into an error at the next step.
#pragma once
#include "supervisor/links/control/progress.h"

namespace omx {

class TransferMeter {
public:
    TransferMeter() = default;
    ~TransferMeter() { clear(); }
    TransferMeter(const TransferMeter&) = delete;
    TransferMeter& operator=(const TransferMeter&) = delete;

    // From now on SIGINT, SIGTERM and SIGHUP make `add` fail, unless they are ignored.
    static void catch_interrupts();
    static bool is_interrupted();

    void begin(std::string stage, uint64_t expected_bytes = 0);
    Status add(uint64_t bytes);
    // Before anything else is printed.
    void clear();

private:
    MovedFrame stage_;
    Progress progress_{0};
    Progress::Time shown_;
    bool has_line_ = false;
};

}  // namespace omx
