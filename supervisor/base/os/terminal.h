// Whether a person sees this command, and asking that person.
#pragma once
#include <string>

namespace omx {

// Stderr is a terminal, and no shell shows its prompt there because the command runs in the background.
bool owns_terminal();
// Stdin is a terminal too.
bool can_ask();
bool is_confirmed(const std::string& question);

}  // namespace omx
