// Runs the command that the arguments name.
#pragma once

namespace omx {

// Returns the program's exit status.
int dispatch_command(int argc, char** argv);

}  // namespace omx
