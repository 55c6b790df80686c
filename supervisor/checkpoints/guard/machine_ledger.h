// What the checkpoints of all of a user's jobs take of this machine's link and disk. Supervisors share it through a
// small file, and each one's entry lasts as long as its lock on that entry. Without the file, each counts alone.
#pragma once
#include <string>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

class MachineLedger {
public:
    static constexpr double kShare = 0.1;  // Of the link's time, and of the disk space that is free without them.

    // By default the file is in the user's cache directory.
    explicit MachineLedger(std::string path = {}) : path_(std::move(path)) {}
    ~MachineLedger();
    MachineLedger(const MachineLedger&) = delete;
    MachineLedger& operator=(const MachineLedger&) = delete;

    // The longer a guest's work has been at risk, the earlier it gets its turn. Times are seconds of CLOCK_MONOTONIC.
    bool is_link_free(double now, double at_risk);
    // A negative time gives back what was booked in advance.
    void book_link(double now, double seconds);

    void set_stored_bytes(uint64_t);
    // `file` is on the disk in question.
    Status may_store(int file, uint64_t more_bytes, bool keeps_to_share);

private:
    static std::string default_path();
    void open_file();
    double paid_until();
    uint64_t stored_by_others();

    std::string path_;
    UniqueFd file_;
    bool has_tried_ = false;
    off_t entry_ = 0;
    uint64_t stored_ = 0;
    double paid_until_ = 0;
};

}  // namespace omx
