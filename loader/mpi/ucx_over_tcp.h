// How the library of ucx_over_tcp.c finds itself in $LD_PRELOAD.
#pragma once

#define OMX_UCX_LIBRARY_NAME "ucx-over-tcp-"
