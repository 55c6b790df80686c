// The table for people: `omxsup syscalls`, as text, JSON or Markdown.
#pragma once
#include <string>

namespace omx {

std::string syscalls_text();
std::string syscalls_json();
std::string syscalls_markdown();

}  // namespace omx
