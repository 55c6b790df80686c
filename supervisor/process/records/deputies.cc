#include "supervisor/process/records/deputies.h"

namespace omx {

void DeputyProcess::begin_departure() {
    state.begin_migration(MigrationKind::outgoing);
    departure = std::make_unique<Departure>(pid);
}

std::unique_ptr<Departure> DeputyProcess::end_departure() {
    if (departure) state.end_migration();
    return std::move(departure);
}

std::unique_ptr<Departure> DeputyProcess::abort_departure() {
    state.begin_migration(MigrationKind::incoming);
    homecoming = std::make_unique<Homecoming>(departure->state);
    return std::move(departure);
}

Homecoming& DeputyProcess::begin_homecoming(MigrationKind kind) {
    state.begin_migration(kind);
    homecoming = std::make_unique<Homecoming>(MigrationState(kind, pid));
    return *homecoming;
}

std::unique_ptr<Homecoming> DeputyProcess::end_homecoming() {
    if (homecoming) state.end_migration();
    return std::move(homecoming);
}

Permission DeputyProcess::may_begin(Operation operation) const {
    return state.may_begin(operation, {.borrows_memory = borrowed != nullptr,
                                       .is_forking = undo || unborn_of.value != 0,
                                       .is_precopying = coming_ahead != nullptr,
                                       .is_stranded = slots && is_in_its_own_code()});
}

}  // namespace omx
