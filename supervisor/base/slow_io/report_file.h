// Opens the files of --stats, --trace and --timeline, and keeps a slip on the command line from destroying another
// file.
#pragma once
#include <optional>
#include <string>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// Fails if a report would replace something other than an earlier report. It changes nothing.
Status check_output(std::string_view option, const std::optional<std::string>& where);

// Whether the ending is that of a kind of picture other than SVG.
bool names_other_picture_format(const std::string& path);

// A file, or standard error for an empty name. The descriptor is invalid if no report is asked for.
Result<UniqueFd> open_output(const std::optional<std::string>& where);

}  // namespace omx
