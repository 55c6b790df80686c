// The user's directory for files whose loss harms nothing.
#pragma once
#include <string>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

// $XDG_CACHE_HOME/omxsup, or ~/.cache/omxsup. It is empty if neither is set, or if that place is another user's, as
// under sudo. A supervisor must not wait for a file server, so a temporary directory stands in for a served one.
std::string cache_directory();
// They need not exist, and may be another user's.
std::vector<std::string> temporary_cache_directories();

// Also makes its parent, if that is missing.
void make_cache_directory(const std::string& path);
// The same. False if it is served, or if another user could write to it.
bool make_private_directory(const std::string& path);

// Creates the file's directory if it is missing. A reader sees the old content or the new one.
Status replace_cached_file(const std::string& path, std::string_view content);

}  // namespace omx
