#pragma once
#include <source_location>

#include "protocol/base/result.h"

namespace omx {

// The value of an optional that the caller knows to have one. An empty one is a bug, and ends the program.
auto& present(auto& optional, std::source_location where = std::source_location::current()) {
    if (!optional.has_value())
        check_failed(where.file_name(), static_cast<int>(where.line()), "has_value()", where.function_name());
    return *optional;
}

}  // namespace omx
