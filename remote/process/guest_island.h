// What the worker knows of a guest's island (docs/island.md).
#pragma once
#include <cstdint>
#include <map>
#include <vector>

#include "remote/process/mask_gates.h"

namespace omx {

struct GuestIsland {
    static constexpr unsigned kNever = ~0U;

    bool is_mapped = false;
    bool handlers_return_to_it = false;  // A handler may have interrupted a call there.
    bool is_retired = false;             // Its stubs must stay as they are, for such a handler.
    bool looks_up = false;               // It answers lookups from the name board.
    std::vector<uint64_t> sites;         // The rewritten ones, by the index of their stubs.
    std::map<uint64_t, unsigned> heat;   // The calls at each other site, or kNever if it cannot be rewritten.
    Gates gates;

    [[nodiscard]] GuestIsland of_child() const {
        auto copy = *this;
        copy.looks_up = copy.gates.open = false;
        copy.heat.clear();
        return copy;
    }
};

}  // namespace omx
