// The variable that tells scripts the number of CPUs under --wide.
#pragma once

namespace omx {

// A program that has it is wide. So it also carries --wide into nested jobs, and over times without a supervisor.
constexpr const char* kCpusVariable = "OMXSUP_CPUS";

}  // namespace omx
