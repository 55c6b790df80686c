// Writing what a user has asked for, so that a failure is noticed.
#pragma once
#include <functional>

#include "protocol/base/descriptor_io.h"

namespace omx {

// Closes what `fd` refers to, but keeps its number valid for those that still write to it.
void redirect_to_null(int fd);

// Says what has failed, and returns 125.
int exit_status_after(const Error&);

// Runs a command and returns its status, or 125 with a message if its standard output could not be written.
int with_checked_stdout(const std::function<int()>& command);

}  // namespace omx
