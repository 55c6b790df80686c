// The files that --wide gives to programs. They lie in the user's cache directory, or else in a private temporary one.
#pragma once
#include <map>
#include <string>

#include "protocol/base/result.h"

namespace omx {

// A text like /proc/cpuinfo with so many processors, each like the first of `real`.
std::string widened_cpuinfo(std::string_view real, unsigned cpus);

class WideFiles {
public:
    // Each makes its file if that is missing, and returns the path.
    Result<std::string> preload_path();
    Result<std::string> cpuinfo_path(unsigned cpus);

private:
    Result<std::string> provide(const std::string& name, std::string_view content);

    std::map<std::string, std::string> paths_;
};

}  // namespace omx
