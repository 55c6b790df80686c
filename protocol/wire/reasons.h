// Why a guest is to leave its node, where both ends act on it and not only people read it.
#pragma once
#include <string_view>

namespace omx {

// What home tells a guest that it calls for another node. It goes alone or stays, and nothing of it comes home but its image.
constexpr std::string_view kMovesOn = "it goes to another node";

}  // namespace omx
