// What the supervisor's components do when a process migrates, forks, executes or exits. Job has them join.
#pragma once
#include "protocol/migration/migration_handlers.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class MigrationRegistry : public MigrationHandlers<DeputyProcess> {};

}  // namespace omx
