#include "protocol/migration/migration_state.h"

#include <algorithm>
#include <array>
#include <utility>

#include "protocol/base/result.h"
#include "protocol/recorder/flight_recorder.h"

namespace omx {

namespace {

using enum MigrationKind;
using enum MigrationPhase;

struct Transition {
    MigrationKind kind;
    MigrationPhase from, to;
    bool operator==(const Transition&) const = default;
};

// A migration ends when its record is dropped. That may happen in any phase, because the process may exit.
constexpr Transition kTransitions[] = {
    {outgoing, setup, freezing},
    {outgoing, freezing, dumping},
    {outgoing, dumping, mapping},
    {outgoing, mapping, transferring},
    {outgoing, transferring, transferred},
    {outgoing, transferred, restored},
    // Home has all of the memory until the commit, so an abort only has to resume the threads.
    {outgoing, setup, resuming},
    {outgoing, freezing, resuming},
    {outgoing, dumping, resuming},
    {outgoing, mapping, resuming},
    {outgoing, transferring, resuming},
    {outgoing, transferred, resuming},
    {outgoing, restored, resuming},

    {incoming, dumping, mapping},
    {incoming, mapping, transferring},
    {incoming, transferring, releasing},
    {incoming, releasing, resuming},
    {incoming, dumping, aborting},
    {incoming, mapping, aborting},
    {incoming, transferring, aborting},
    // A second reason to abort may come before the first one has taken effect.
    {incoming, aborting, aborting},

    {relay, dumping, mapping},
    {relay, mapping, transferring},
    {relay, dumping, aborting},
    {relay, mapping, aborting},
    {relay, transferring, aborting},
    {relay, aborting, aborting},

    // A checkpoint ends like an aborted migration, whether or not it was stored.
    {checkpoint, dumping, transferring},
    {checkpoint, dumping, aborting},
    {checkpoint, transferring, aborting},
    {checkpoint, aborting, aborting},

    {source, freezing, dumping},
    {source, dumping, mapping},
    {source, mapping, transferring},
    {source, transferring, transferred},
};

// Home hears of a migration from a node only when the node has frozen the process.
MigrationPhase first_phase(MigrationKind kind) {
    return kind == outgoing ? setup : kind == source ? freezing : dumping;
}

}  // namespace

std::string_view name(MigrationKind kind) {
    constexpr std::array kNames{"outgoing", "incoming", "relay", "checkpoint", "source"};
    return kNames.at(std::to_underlying(kind));
}

std::string_view name(MigrationPhase phase) {
    constexpr std::array kNames{"setup",       "freezing", "dumping",  "mapping",   "transferring",
                                "transferred", "restored", "aborting", "releasing", "resuming"};
    return kNames.at(std::to_underlying(phase));
}

MigrationState::MigrationState(MigrationKind kind, HomePid pid) : pid_(pid), kind_(kind), phase_(first_phase(kind)) {
    record();
}

void MigrationState::record() const {
    const auto event = static_cast<FlightEvent>(std::to_underlying(FlightEvent::outgoing) + std::to_underlying(kind_));
    record_event(event, pid_.value, std::to_underlying(phase_));
}

bool MigrationState::may_advance(MigrationPhase next) const {
    return std::ranges::find(kTransitions, Transition{kind_, phase_, next}) != std::end(kTransitions);
}

void MigrationState::advance(MigrationPhase next) {
    OMX_CHECK(may_advance(next),
              fmt::format("advancing a migration ({}) from {} to {}", name(kind_), name(phase_), name(next)));
    phase_ = next;
    record();
}

}  // namespace omx
