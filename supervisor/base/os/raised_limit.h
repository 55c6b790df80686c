// Raises another process's resource limit for as long as the object lives.
#pragma once
#include <sys/resource.h>

#include <algorithm>
#include <memory>

#include "protocol/base/types.h"

namespace omx {

// Infinite if it cannot be read.
inline rlimit limit_of(HomePid pid, __rlimit_resource resource) {
    rlimit limit{RLIM_INFINITY, RLIM_INFINITY};
    prlimit(pid.value, resource, nullptr, &limit);
    return limit;
}

class RaisedLimit {
public:
    // To the hard limit, and to `least` if that is more, which takes a privilege. Null if that cannot be done or would
    // change nothing.
    static std::unique_ptr<RaisedLimit> make(HomePid pid, __rlimit_resource resource, rlim_t least) {
        auto before = limit_of(pid, resource);
        auto most = std::max(before.rlim_max, least);
        rlimit raised{most, most};
        if (before.rlim_cur == most || prlimit(pid.value, resource, &raised, &before) < 0) return nullptr;
        return std::unique_ptr<RaisedLimit>(new RaisedLimit(pid, resource, before, most));
    }
    RaisedLimit(const RaisedLimit&) = delete;
    RaisedLimit& operator=(const RaisedLimit&) = delete;

    // A limit that somebody has set meanwhile stays.
    ~RaisedLimit() {
        auto is_ours = [this](rlimit limit) { return limit.rlim_cur == raised_ && limit.rlim_max == raised_; };
        rlimit found{};
        if (is_ours(limit_of(pid_, resource_)) && prlimit(pid_.value, resource_, &before_, &found) == 0 &&
            !is_ours(found))
            prlimit(pid_.value, resource_, &found, nullptr);
    }

private:
    RaisedLimit(HomePid pid, __rlimit_resource resource, rlimit before, rlim_t raised)
        : pid_(pid), resource_(resource), before_(before), raised_(raised) {}

    HomePid pid_;
    __rlimit_resource resource_;
    rlimit before_;
    rlim_t raised_;
};

}  // namespace omx
