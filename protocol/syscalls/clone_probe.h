// A worker makes one clone at a time, so none may wait at home for something that another guest has to do. Home refuses
// such a clone. Its caller leaves the worker's queue and sends a probe, which home answers when the deputy is free.
#pragma once
#include <sys/syscall.h>

#include <cerrno>

#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/marshal.h"

namespace omx {

constexpr ReplyHead kCloneIsHeldUp{.result = -EBUSY, .restart = abi::kErestartNoIntr};
constexpr CallArgs clone_probe(uint64_t flags) { return {flags, 1}; }
constexpr bool is_clone_probe(uint32_t nr, const CallArgs& args) { return nr == SYS_clone && args[1] != 0; }

}  // namespace omx
