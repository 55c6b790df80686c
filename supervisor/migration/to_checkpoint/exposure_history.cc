#include "supervisor/migration/to_checkpoint/exposure_history.h"

#include <algorithm>

namespace omx {

ExposureThresholds exposure_thresholds() { return {}; }

void ExposureHistory::sample(bool is_exposed, double now) {
    // Nothing is known of the time in which the supervisor was stopped.
    constexpr double kLongestStepS = 5;
    // So the time grows for a process that is exposed for more than four fifths of it.
    constexpr double kWeightOfProtection = 4;
    double step_s = std::min(now - sampled_.value_or(now), kLongestStepS);
    sampled_ = now;
    away_s_ += step_s;
    if (is_exposed)
        exposed_s_ += step_s;
    else
        asked_at_ = 0;
    recent_s_ =
        std::clamp(recent_s_ + (is_exposed ? step_s : -kWeightOfProtection * step_s), 0.0, 2 * thresholds_.exposed_s);
}

bool ExposureHistory::take_turn_to_ask(double now) {
    constexpr double kQuestionsPerThreshold = 6;
    if (!is_due() || now < next_question_) return false;
    asked_at_ = now;
    next_question_ = now + thresholds_.exposed_s / kQuestionsPerThreshold;
    return true;
}

bool ExposureHistory::take_warning(double cpu_s) {
    if (!is_due() || cpu_s < thresholds_.work_s) return false;
    has_warned_ = true;
    return true;
}

bool ExposureHistory::was_mostly_exposed() const {
    constexpr double kLeastS = 2;
    return exposed_s_ >= kLeastS && 2 * exposed_s_ > away_s_;
}

std::string WarningLimit::filter(const std::string& warning, double now) {
    if (now >= period_ends_) {
        count_ = 0;
        period_ends_ = now + next_period_s_;
        next_period_s_ *= 2;
    }
    if (++count_ <= kMostNamed) return warning;
    if (count_ > kMostNamed + 1) return {};
    return "more processes of this job would be lost with their nodes; `omxsup ps --long` shows which are exposed";
}

}  // namespace omx
