// Text from users and other machines, made safe for terminals, logs and JSON.
#pragma once
#include <string>
#include <string_view>

namespace omx {

// Replaces each byte of a control character or of invalid UTF-8 with '?'.
std::string printable(std::string_view);

}  // namespace omx
