// A transfer that has moved bytes leaves a network socket's error, such as a reset, to the program's next call. Its
// rest is a new call to the kernel, and would take that error if it came before the first byte. So the rest waits in
// ppoll first, and is not made after POLLERR.
#pragma once
#include <sys/user.h>

#include "loader/vdso/rest_mark.h"
#include "protocol/base/types.h"

namespace omx {

// The events to wait for. 0 if the file is no such socket, or if ppoll would not wait as the call does.
short events_before_rest(HomePid, uint64_t nr, uint64_t descriptor);

inline uint64_t marked_as_rest(uint64_t descriptor) {
    return uint64_t{OMX_REST_MARK} << 32 | static_cast<uint32_t>(descriptor);
}
inline bool is_marked_as_rest(uint64_t descriptor) { return descriptor >> 32 == OMX_REST_MARK; }

// ---- in a deputy (blob.S) ----

// Where the blob begins an operation.
extern "C" const char omx_blob_next[];
inline uint32_t flag_to_poll_first(short events) { return uint32_t{static_cast<uint16_t>(events)} << 16; }
// For a deputy that is at the blob's system call.
inline bool is_polling_first(const user_regs_struct& regs) { return regs.rbp != 0; }

}  // namespace omx
