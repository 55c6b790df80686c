// The names that an ELF file's dynamic section speaks of: libraries that it needs, and symbols that it has or wants. By them a program is
// known that needs something special, stripped or not.
#pragma once
#include <functional>
#include <string_view>

namespace omx {

// Whether `finds` says so of a piece of them: names with NULs between, of which each up to 64 bytes is whole in one piece. False of
// what is no ELF file, or a damaged one.
bool among_dynamic_names(int file, const std::function<bool(std::string_view)>& finds);

}  // namespace omx
