// A mover is a short-lived process that carries out one request of libomxsup, as a command would. So a supervisor never
// waits for a node.
#pragma once
#include "supervisor/base/options/run_options.h"

namespace omx {

// The only argument of a mover.
constexpr std::string_view kMoverArgument = "--mover";

struct LibraryRequest {
    int32_t caller = 0;
    bool is_confined = false;
    std::string text;
};

// Does not wait. The mover answers on `socket`.
Status start_mover(const LibraryRequest&, const JobOptions&, int socket);

void answer_library(int socket, const Result<std::string>&);

using ServeLibrary = Result<std::string> (*)(const LibraryRequest&, RunOptions job);
int mover_main(ServeLibrary);

}  // namespace omx
