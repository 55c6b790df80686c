// The refusals of a supervisor that no longer has a process. Their words are part of the protocol.
#pragma once
#include <string_view>

namespace omx {

constexpr const char* kNotInThisJob = "it is no process of this job";
constexpr const char* kChangesSupervisor = "it is passing to another supervisor; try again";

constexpr bool is_from_wrong_supervisor(std::string_view refusal) {
    return refusal == kNotInThisJob || refusal == kChangesSupervisor;
}

}  // namespace omx
