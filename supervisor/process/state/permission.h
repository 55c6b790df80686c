// The one table that says whether an operation on a process may begin (docs/internals/architecture.md).
#pragma once
#include "protocol/migration/process_activity.h"

namespace omx {

enum class Operation : uint8_t { leave, recall, relay, checkpoint, recover, hand_over, detach };

// All but the first two are refusals.
enum class Permission : uint8_t {
    yes,
    later,
    at_home,
    on_node,
    starting,
    leaving,
    returning,
    moving,
    handed_over,
    ending,
    detaching,
};

// Where a process has been asked to go.
enum class Goal : uint8_t { none, home, other_node };

// What binds a process for a moment. Other records own these facts.
struct Ties {
    bool borrows_memory = false;  // It is the child of a vfork at home, and its parent is on the node.
    bool is_forking = false;      // A fork that concerns it has only one half.
    bool is_precopying = false;   // Its memory comes home while it runs.
    bool is_stranded = false;     // It was killed in a migration, and its threads are still in the parasite code.
};

struct Situation {
    Activity activity = Activity::home;
    ExitStage exit = ExitStage::none;
    Goal goal = Goal::none;
    bool is_remote = false, is_in_exec = false, is_to_detach = false;
    Ties ties;
};

// Each part of the situation has a row. The first refusal counts, and otherwise any `later`.
Permission permission_for(Operation, const Situation&);
constexpr bool is_refusal(Permission answer) { return answer > Permission::later; }
// For people. It is empty for `yes`.
std::string_view explain(Permission);

}  // namespace omx
