// Text from users and other machines, made safe for terminals, logs and JSON.
#pragma once
#include <cstdint>
#include <string>
#include <string_view>

namespace omx {

// What becomes of the controls of the direction of text. `escape` writes them as JSON and TOML do.
enum class BidiControls : uint8_t { replace, keep, escape };

// Replaces each byte of a control character or of invalid UTF-8 with '?'.
std::string printable(std::string_view, BidiControls = BidiControls::replace);

}  // namespace omx
