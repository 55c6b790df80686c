#include "protocol/wire/frame_type.h"

#include <array>
#include <string_view>
#include <utility>

namespace omx {
namespace {

using TypeName = std::array<char, 16>;

// The signature ends with "FrameType::NAME]" for an enumerator, and with "FrameType)NUMBER]" for another value.
template <FrameType Type>
constexpr auto enumerator_name() {
    const std::string_view signature = __PRETTY_FUNCTION__;
    auto word = signature.substr(signature.find_last_of(":)") + 1);
    TypeName text{};
    for (size_t at = 0; word.front() > '9' && word[at] != ']'; at++) text.at(at) = word[at];
    return text;
}

template <uint16_t... Number>
constexpr auto names_of(std::integer_sequence<uint16_t, Number...> /*numbers*/) {
    return std::array{enumerator_name<FrameType{Number}>()...};
}

constexpr auto kTypeNames = names_of(std::make_integer_sequence<uint16_t, 128>());

}  // namespace

bool known(FrameType type) {
    return std::to_underlying(type) < kTypeNames.size() && kTypeNames[std::to_underlying(type)].front() != 0;
}

const char* name(FrameType type) { return known(type) ? kTypeNames[std::to_underlying(type)].data() : "unknown"; }

}  // namespace omx
