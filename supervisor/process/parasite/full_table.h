// The blob's way to make its memfd in a process whose descriptor table is full up to the hard limit (blob.S).
#pragma once
#include "protocol/base/result.h"
#include "supervisor/base/os/raised_limit.h"

namespace omx {

extern "C" {
// Where it begins, and its int3. There rbx is a descriptor of the thread r14, or -errno.
extern const char omx_blob_make_memfd_aside[], omx_blob_made_memfd_aside[];
}

// Even that takes one number.
inline Status may_have_descriptor(HomePid pid) {
    if (limit_of(pid, RLIMIT_NOFILE).rlim_max > 0) return {};
    return fail("it may open no file (ulimit -Hn), and a deputy needs one");
}

}  // namespace omx
