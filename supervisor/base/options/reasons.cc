#include "supervisor/base/options/reasons.h"

#include <array>

#include "loader/image/hard_limits.h"
#include "policy/rules/node_rules.h"
#include "protocol/files/requests.h"
#include "protocol/syscalls/remote_memory.h"
#include "protocol/wire/reasons.h"

namespace omx {
namespace {

using Phrase = std::pair<Cause, std::string_view>;

constexpr auto kStandardTexts = std::to_array<Phrase>({
    {Cause::asked, "it was asked to come home"},
    {Cause::called_off, "its journey was called off"},
    {Cause::starts_at_home, "its program starts here, so that it chooses its code for this CPU"},
    {Cause::reads_clock, "a signal's handler has interrupted it while it read a clock"},
    {Cause::began_here, "its program began here"},
    {Cause::about_to_begin, "it is about to begin"},
    {Cause::saved, "it was called home to be saved"},
});

// A node also repeats them in the reasons of the processes that come along.
constexpr auto kPeerPhrases = std::to_array<Phrase>({
    {Cause::loads_code, kLoadsCodeAtHome},
    {Cause::too_many_processes, kTooManyProcesses},
    {Cause::stays_with_sharers, remote_memory::kStaysWithSharers},
    {Cause::shared_file, "maps shared"},
    {Cause::shared_file, "mapped shared"},
    {Cause::hard_limit, kAboveHardLimit},
    {Cause::not_admitted, kNotAdmitted},
    {Cause::not_admitted, files::kNoExports},
});

}  // namespace

Reason::Reason(Cause its_cause) : cause(its_cause) {
    for (auto [each, standard] : kStandardTexts)
        if (each == cause) text = standard;
}

Reason Reason::from_peer(std::string text) {
    if (is_from_wrong_supervisor(text)) return {Cause::other_supervisor, std::move(text)};
    for (auto [cause, standard] : kStandardTexts)
        if (text == standard) return cause;
    for (auto [cause, phrase] : kPeerPhrases)
        if (text.contains(phrase)) return {cause, std::move(text)};
    return text;
}

}  // namespace omx
