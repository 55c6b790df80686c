// All else is in the library, which the tests link too.
#include "supervisor/cli/main/dispatch.h"

int main(int argc, char** argv) { return omx::dispatch_command(argc, argv); }
