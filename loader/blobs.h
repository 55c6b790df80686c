// The freestanding pieces, embedded at build time (loader/meson.build).
#pragma once
#include "protocol/base/bytes.h"

namespace omx {

View stub_elf();        // stub/stub.c, an ELF file to exec
View runner_code();     // stub/runner.c, a flat blob entered at its first byte
View island_code();     // island/, a flat blob for a fixed address
View our_vdso();        // vdso/vdso.S, an ELF object that is its own memory
View wide_library();    // wide/, a shared library
View ucx_library();     // mpi/ucx_over_tcp.c, a shared library

}  // namespace omx
