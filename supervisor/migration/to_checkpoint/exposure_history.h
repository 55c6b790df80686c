// Decides when a user is warned of an exposed process (docs/reference/recovery.md). It does no I/O, and reads no clock.
#pragma once
#include <optional>
#include <string>

namespace omx {

struct ExposureThresholds {
    double work_s = 600, exposed_s = 60;
};
// The test binary replaces it.
ExposureThresholds exposure_thresholds();

// How much of its time on nodes one process has been exposed.
class ExposureHistory {
public:
    explicit ExposureHistory(ExposureThresholds thresholds = {}) : thresholds_(thresholds) {}

    // About once a second while it is a guest.
    void sample(bool is_exposed, double now);
    void on_return() { sampled_.reset(), recent_s_ = 0; }
    void on_exec() { away_s_ = exposed_s_ = 0; }

    // True now and then while it has been exposed for long. Only its node knows its CPU time.
    bool take_turn_to_ask(double now);
    // It is 0 if that was not during the present exposure.
    [[nodiscard]] double asked_at() const { return asked_at_; }
    // True at most once.
    bool take_warning(double cpu_s);
    [[nodiscard]] bool was_mostly_exposed() const;

private:
    [[nodiscard]] bool is_due() const { return !has_warned_ && recent_s_ >= thresholds_.exposed_s; }

    ExposureThresholds thresholds_;
    std::optional<double> sampled_;
    double away_s_ = 0, exposed_s_ = 0;
    double recent_s_ = 0;  // Exposed time, which protected time wears off.
    double next_question_ = 0, asked_at_ = 0;
    bool has_warned_ = false;
};

// Keeps the workers of a large pool, or the tasks of a long sweep, from filling the job's stderr.
class WarningLimit {
public:
    static constexpr unsigned kMostNamed = 3;

    // Returns what to say instead, which may be nothing.
    std::string filter(const std::string& warning, double now);

private:
    unsigned count_ = 0;
    double period_ends_ = 0, next_period_s_ = 3600;
};

}  // namespace omx
