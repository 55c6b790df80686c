// What the worker's components do when a guest migrates, executes or exits. Worker has them join.
#pragma once
#include "protocol/migration/migration_handlers.h"
#include "remote/process/records/guest.h"

namespace omx {

class GuestRegistry : public MigrationHandlers<GuestProcess> {};

}  // namespace omx
