// libuv (Node.js, Julia, CMake, Neovim) makes an io_uring for each of its loops since its version 1.45, mostly to save some calls of
// epoll_ctl, and does just the same without one, as in most containers. A ring would keep its process at home for good: so libuv is told
// that there are none. Anybody else who wants one comes home for it.
#pragma once
#include "protocol/syscalls/table.h"
#include "remote/files/contents/contents.h"
#include "remote/process/records/guest_process_memory.h"

namespace omx {

// Whether this program or library has libuv's code.
bool holds_libuv(int file);
// By the call alone.
bool is_like_libuvs_wish(uint64_t nr, uint64_t entries);

// Of a thread that waits for the answer to this call.
bool is_libuvs_wish_for_a_ring(HomeTid, uint32_t nr, const CallArgs&, ProcessMemory&, Contents&);

}  // namespace omx
