// Shows on a terminal how far a save or a restore is, and turns ^C into an error at the next step.
#pragma once
#include "supervisor/links/control/progress.h"

namespace omx {

class TransferMeter {
public:
    // In a pid namespace nothing shows whether the command is in the background, so there it has to be told.
    explicit TransferMeter(bool may_show = true) : may_show_(may_show) {}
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
    bool may_show_, has_line_ = false;
};

}  // namespace omx
