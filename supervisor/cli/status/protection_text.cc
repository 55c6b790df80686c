#include "supervisor/cli/status/protection_text.h"

#include <fmt/format.h>

#include "protocol/base/json.h"

namespace omx {
namespace {

using ProtectionState = checkpoint::ProtectionStatus::State;

// Its supervisor does not answer.
bool is_unknown(const PlacedFrame& placed, const KnownProtection& known) { return !known && placed.place == "?"; }

checkpoint::ProtectionStatus status_or_default(const PlacedFrame& placed, const KnownProtection& known) {
    return known.value_or(checkpoint::ProtectionStatus{.state = placed.place == "home" ? ProtectionState::at_home
                                                                                       : ProtectionState::off});
}

std::string_view word_for(ProtectionState state) {
    constexpr std::array kWords{"home", "off", "protected", "exposed", "recovering"};
    return kWords.at(std::to_underlying(state));
}

std::string short_age(uint64_t ms) {
    auto s = ms / 1000;
    if (s < 100) return fmt::format("{}s", s);
    if (s < 6000) return fmt::format("{}m", s / 60);
    return s < 360'000 ? fmt::format("{}h", s / 3600) : fmt::format("{}d", s / 86400);
}

std::string times_recovered(uint32_t count) { return count == 1 ? "once" : fmt::format("{} times", count); }

}  // namespace

std::string protection_as_column(const PlacedFrame& placed, const KnownProtection& known) {
    auto status = status_or_default(placed, known);
    if (is_unknown(placed, known)) return "?";
    if (status.state == ProtectionState::is_protected) return short_age(status.age_ms);
    constexpr std::array kMarks{"-", "off", "", "EXP", "REC"};
    return status.state == ProtectionState::at_home && status.recoveries ? "rec"
                                                                         : kMarks.at(std::to_underlying(status.state));
}

std::string protection_remarks(const KnownProtection& known) {
    std::string text;
    if (known && known->state == ProtectionState::is_protected)
        text += fmt::format("  (protected by a checkpoint of {} ago)", short_age(known->age_ms));
    if (known && known->state == ProtectionState::off) text += "  (recovery is off)";
    if (known && known->state == ProtectionState::recovering) text += "  (being recovered)";
    if (known && known->state == ProtectionState::exposed) text += fmt::format("  (exposed: {})", known->exposed_by);
    if (known && known->recoveries) text += fmt::format("  (recovered {})", times_recovered(known->recoveries));
    return text;
}

std::string protection_in_full(const PlacedFrame& placed, const KnownProtection& known) {
    auto status = status_or_default(placed, known);
    std::string text;
    if (status.state == ProtectionState::is_protected)
        text = fmt::format("It is protected by a checkpoint of {} s ago (recover = {}).\n", status.age_ms / 1000,
                           name(status.mode));
    if (status.state == ProtectionState::exposed)
        text = fmt::format("It is exposed, and would be lost with its node: {}.\n", status.exposed_by);
    if (status.state == ProtectionState::off) text = "Its recovery is off, so it would be lost with its node.\n";
    if (status.state == ProtectionState::recovering) text = "It is being restored from its checkpoint.\n";
    if (status.recoveries) text += fmt::format("It has been recovered {}.\n", times_recovered(status.recoveries));
    return text;
}

Json with_protection(Json object, const PlacedFrame& placed, const KnownProtection& known) {
    auto status = status_or_default(placed, known);
    return object.add({{"recover", name(status.mode)},
                       {"protection", is_unknown(placed, known) ? "unknown" : word_for(status.state)},
                       {"checkpoint_age_ms", status.has_checkpoint ? Json(status.age_ms) : Json()},
                       {"checkpoint_bytes", status.stored_bytes},
                       {"exposed_by", status.exposed_by},
                       {"recoveries", status.recoveries}});
}

}  // namespace omx
