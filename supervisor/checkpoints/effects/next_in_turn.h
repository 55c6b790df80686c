// Goes round the entries of a map that may change between the steps.
#pragma once

namespace omx {

// The map must not be empty. `last` is the key of the previous step, and becomes that of the result.
template <class Map>
auto& next_in_turn(Map& map, typename Map::key_type& last) {
    const auto after = map.upper_bound(last);
    auto& entry = after == map.end() ? *map.begin() : *after;
    last = entry.first;
    return entry;
}

}  // namespace omx
