// Makes names and command lines fit into a picture, whatever bytes they have.
#pragma once
#include <string>
#include <string_view>

namespace omx {

// Each byte that XML does not allow becomes '?'.
std::string as_xml(std::string_view);

// The next three take valid UTF-8. A width is in columns, of which an East Asian character takes two.
size_t text_width(std::string_view);
std::string_view text_head(std::string_view, size_t width);
std::string_view text_tail(std::string_view, size_t width);

// Valid UTF-8 of at most that width. It ends with an ellipsis if it was cut.
std::string cut_to_width(std::string_view, size_t width);

}  // namespace omx
