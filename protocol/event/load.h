// How much is going on on this machine, as the kernel says at this moment.
#pragma once
#include "protocol/base/unique_fd.h"

namespace omx {

class Load {
public:
    // Opens /proc/loadavg; whoever is locked in later looks through that.
    Load();
    // Tasks that run or would like to, the caller included; 0: the kernel doesn't say.
    unsigned runnable() const;

private:
    UniqueFd file_;
};

}  // namespace omx
