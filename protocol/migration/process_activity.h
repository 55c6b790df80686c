// The states of a process at home (supervisor/process/state/process_state.h). They are here because the recorder names
// them.
#pragma once
#include <array>
#include <cstdint>
#include <string_view>

namespace omx {

enum class Activity : uint8_t {
    home,           // It runs its program at home.
    starting,       // It has executed a program that does not run anywhere yet.
    leaving,        // An outgoing migration is under way.
    away,           // It runs as a guest.
    returning,      // Its memory comes home, or its threads return to the program's code there.
    relaying,       // Its guest is frozen for a migration to another node.
    checkpointing,  // Its guest is frozen for a checkpoint.
    recovering,     // Its guest is lost, and it is restored from a checkpoint.
    handing_over,   // It passes to another supervisor.
};
constexpr auto kActivityNames = std::to_array<std::string_view>(
    {"home", "starting", "leaving", "away", "returning", "relaying", "checkpointing", "recovering", "handing_over"});

enum class ExitStage : uint8_t {
    none,
    signalled,     // Its guest has been sent a signal that dumps core, and will come home for that.
    dumping_core,  // That signal has been let through at home.
    ending_guest,  // Its guest is ended or gone, and its deputy has yet to follow.
    exiting,       // Its exit or a fatal signal has been let through.
};
constexpr auto kExitStageNames =
    std::to_array<std::string_view>({"none", "signalled", "dumping_core", "ending_guest", "exiting"});

}  // namespace omx
