// Writing what a user has asked for, so that a failure is noticed.
#pragma once
#include <functional>

#include "protocol/base/descriptor_io.h"

namespace omx {

// Closes what `fd` refers to, but keeps its number valid for those that still write to it.
void redirect_to_null(int fd);

// After an error these say what has failed, and return 125. An error without a text has been reported already.
int exit_status_of(const Result<int>&);
inline int exit_status_of(const Status& done) {
    return exit_status_of(done ? Result<int>(0) : std::unexpected(done.error()));
}

// Runs a command and returns its status, or 125 with a message if its standard output could not be written.
int with_checked_stdout(const std::function<int()>& command);

}  // namespace omx
