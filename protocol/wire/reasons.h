// Why a guest is to leave its node, where both ends act on it and not only people read it.
#pragma once
#include <string_view>

namespace omx {

// What home tells a guest that it calls for another node. It goes alone or stays, and nothing of it comes home but its image.
constexpr std::string_view kMovesOn = "it goes to another node";
inline bool asks_for_relay(std::string_view reason) { return reason == kMovesOn; }

// The guest is frozen and dumped, and then goes on where it is.
constexpr std::string_view kTakesCheckpoint = "a checkpoint is taken";
inline bool asks_for_checkpoint(std::string_view reason) { return reason == kTakesCheckpoint; }
// It takes no other process along, and its memory does not replace its deputy's.
inline bool leaves_alone(std::string_view reason) { return asks_for_relay(reason) || asks_for_checkpoint(reason); }

// A guest that leaves with this in its reason stays at home, with all that it starts.
constexpr std::string_view kTooManyProcesses = "the node's limit of processes is reached";

// A guest that leaves with this in its reason is sent out again when the new code has had time to look at home's CPU.
constexpr std::string_view kLoadsCodeAtHome = "a library chooses its code for the CPU on which it is loaded";

// The `call` of a guest that has met an instruction which the node's CPU lacks.
constexpr std::string_view kUnknownInstruction = "SIGILL";

}  // namespace omx
