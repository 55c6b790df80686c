// What both views of a timeline share: the order and labels of the machines, the time axis, and the programs' colours.
#pragma once
#include "supervisor/job/summary/job_summary.h"

namespace omx {

struct TimelinePart {
    std::string svg;
    double bottom = 0;
};

class TimelineFrame {
public:
    static constexpr double kWidth = 960, kMargin = 16, kTop = 94, kRight = 870;
    static constexpr const char* kOtherColour = "#8c8c8c";

    struct Machine {
        std::string node, label;
    };

    TimelineFrame(const JobSummary&, double now);

    // Home is the first.
    [[nodiscard]] const std::vector<Machine>& machines() const { return machines_; }
    // Those that have a colour of their own.
    [[nodiscard]] const std::vector<std::string>& programs() const { return programs_; }
    [[nodiscard]] const char* colour_of(const std::string& program) const;
    [[nodiscard]] double elapsed_s() const { return elapsed_s_; }
    [[nodiscard]] double left() const { return left_; }
    // The seconds count from the start of the job.
    [[nodiscard]] double x_of(double seconds) const;

    // The background, and to its left a label with notes below it.
    [[nodiscard]] std::string draw_row(double top, double height, const Machine&,
                                       const std::vector<std::string>& notes = {}) const;
    [[nodiscard]] std::string draw_axis(double y) const;
    [[nodiscard]] std::string draw_legend(double y) const;
    [[nodiscard]] static std::string draw_note(double y, std::string_view text);

private:
    double elapsed_s_, left_ = 0;
    std::vector<Machine> machines_;
    std::vector<std::string> programs_;
    bool has_other_programs_ = false;
};

// The least of 1, 2 and 5 times a power of ten that is not below `least`, for the marks of a scale.
double round_step(double least);

}  // namespace omx
