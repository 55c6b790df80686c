// What the worker knows of a guest's island (docs/internals/island.md).
#pragma once
#include <cstdint>
#include <map>
#include <set>
#include <vector>

#include "remote/process/state/island_state.h"

namespace omx {

struct GuestIsland {
    static constexpr unsigned kNever = ~0U;

    bool is_mapped = false;
    bool has_journal_file = false;  // Its own or its parent's.
    bool looks_up = false;          // It answers lookups from the name board.
    unsigned served = 0;            // The calls that the worker has answered in its place.
    std::vector<CallSite> sites;
    std::map<uint64_t, unsigned> heat;  // The calls at each other site, or kNever if it cannot be rewritten.
    std::set<int> overtaken;            // Threads that may stand inside a rewritten site at their next stop.

    [[nodiscard]] GuestIsland of_child() const {
        GuestIsland copy{is_mapped, has_journal_file};
        copy.sites = sites;
        return copy;
    }
};

}  // namespace omx
