// Why a process is where it is. People read the text, and the supervisor acts only on the cause.
#pragma once
#include <cstdint>
#include <string>
#include <string_view>

#include "protocol/cluster/wrong_supervisor.h"
#include "protocol/wire/codec.h"

namespace omx {

constexpr std::string_view kThreadHasOwnTables = "a thread has its own working directory or descriptor table";

enum class Cause : uint8_t {
    other,
    // These have a standard text.
    asked,
    called_off,
    starts_at_home,
    reads_clock,
    began_here,
    about_to_begin,
    saved,
    // These come from a peer.
    loads_code,
    too_many_processes,
    stays_with_sharers,
    shared_file,
    hard_limit,
    not_admitted,
    other_supervisor,  // A command that is told so asks the process's present supervisor.
};

struct Reason {
    Reason() = default;
    Reason(Cause);
    Reason(std::string words) : text(std::move(words)) {}
    Reason(std::string_view words) : text(words) {}
    Reason(const char* words) : text(words) {}
    Reason(Cause its_cause, std::string words) : cause(its_cause), text(std::move(words)) {}

    // Released nodes and supervisors send no cause, so certain phrases are part of the protocol.
    static Reason from_peer(std::string text);
    [[nodiscard]] Reason with_prefix(std::string_view prefix) const { return {cause, std::string(prefix) + text}; }

    Cause cause = Cause::other;
    std::string text;
    OMX_FIELDS(cause, text)
};

constexpr std::string_view kLeaderless = "its main thread has ended";
constexpr const char* kIsBeingSaved = "its job is being saved";
constexpr const char* kWithoutThatNode = ": the job goes on without that node";

constexpr std::string_view why_without_node(bool where_defaulted) {
    return where_defaulted ? "neither --on nor $OMXSUP_ON names a node" : "--home";
}

}  // namespace omx
