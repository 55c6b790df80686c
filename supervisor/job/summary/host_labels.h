// Short labels that tell the machines of a picture apart.
#pragma once
#include <string>
#include <vector>

namespace omx {

constexpr size_t kHostLabelWidth = 24;

// A label for each name, in valid UTF-8. No two are equal. The empty name is home.
std::vector<std::string> host_labels(const std::vector<std::string>& names);

}  // namespace omx
