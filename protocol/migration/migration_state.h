// The state machine of a migration, for both ends of a link (docs/internals/architecture.md has the diagram). It owns
// the phase, which changes only in advance(), and calls no component.
#pragma once
#include <cstdint>
#include <string_view>

#include "protocol/base/types.h"

namespace omx {

enum class MigrationKind : uint8_t {
    outgoing,    // From home to a node, as home sees it.
    incoming,    // From a node to home, as home sees it.
    relay,       // From one node to another, as home sees it.
    checkpoint,  // A guest is dumped and stays on its node, as home sees it.
    source,      // Away from a node, as that node sees it.
};

// In the order in which they occur, so that they can be compared. Each kind skips some.
enum class MigrationPhase : uint8_t {
    setup,         // The process runs. The destination fetches mapped files, and memory may be pre-copied.
    freezing,      // Its threads stop one by one.
    dumping,       // All threads are stopped, and the image is taken.
    mapping,       // The destination builds the address space.
    transferring,  // The remaining pages are sent.
    transferred,   // The source has sent all of them.
    restored,      // The destination has the whole process, and waits for the rest of its migration group.
    aborting,      // It will go on at the source, once the calls that its deputy makes are over.
    releasing,     // Committed. The old copy must be gone before the process may touch its shared files.
    resuming,      // Its threads return to the program's code at home.
};

std::string_view name(MigrationKind);
std::string_view name(MigrationPhase);

class MigrationState {
public:
    // In the first phase of that kind.
    MigrationState(MigrationKind, HomePid);

    MigrationKind kind() const { return kind_; }
    MigrationPhase phase() const { return phase_; }
    bool may_advance(MigrationPhase next) const;
    // A transition that is not in the table is a bug, and ends the program. Check a peer's frames first.
    void advance(MigrationPhase next);

private:
    void record() const;

    HomePid pid_;
    MigrationKind kind_;
    MigrationPhase phase_;
};

}  // namespace omx
