// Reasons for where a process is that the supervisor both shows and acts on.
#pragma once
#include <string_view>

namespace omx {

constexpr std::string_view kAsked = "it was asked to come home";
constexpr std::string_view kCalledOff = "its journey was called off";
constexpr std::string_view kLeaderless = "its main thread has ended";
constexpr std::string_view kStartsAtHome = "its program starts here, so that it chooses its code for this CPU";
constexpr std::string_view kReadsClock = "a signal's handler has interrupted it while it read a clock";

constexpr std::string_view kBeganHere = "its program began here";
constexpr std::string_view kAboutToBegin = "it is about to begin";

constexpr const char* kWithoutThatNode = ": the job goes on without that node";

constexpr std::string_view why_without_node(bool where_defaulted) {
    return where_defaulted ? "neither --on nor $OMXSUP_ON names a node" : "--home";
}

}  // namespace omx
