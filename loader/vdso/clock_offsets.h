/* Where clocks.S finds the fields of struct omx_clock (stub/plan.h) and of the clock page (stub/clock_page.h).
 * our_vdso.cc checks them against those structures. */
#pragma once

#define OMX_NODE_GETTIME 0
#define OMX_NODE_GETTIMEOFDAY 8
#define OMX_NODE_GETRES 24
#define OMX_NODE_GETCPU 32
#define OMX_NODE_PAGE 40
#define OMX_NODE_BYTES 48

/* These two are counted from the start of the page for the first clock. */
#define OMX_ENTRY_AHEAD 8
#define OMX_ENTRY_LEAST 24
#define OMX_ENTRY_SHIFT 5
#define OMX_COARSE_ENTRY 32
#define OMX_ENTRY_OF_TAI 2
#define OMX_PAGE_CPUS 136
#define OMX_PAGE_MEMORY_NODES 140
