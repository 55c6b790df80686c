// How a supervisor sets up the library of --wide.
#pragma once

// The environment ends with two more entries: a further LD_PRELOAD, which replaces any earlier one for the dynamic
// loader, and this variable. Its value is "CPUS,PINNABLE_CPUS,AUDIENCE,DESCRIPTOR". The library closes the
// descriptor, unless it is 0.
#define OMX_WIDE_VARIABLE "OMXSUP_WIDE_LIBRARY"

// The code that is shown the cluster's CPUs. All code may pin itself to them.
#define OMX_WIDE_NO_CODE 0u
#define OMX_WIDE_PROGRAM 1u
#define OMX_WIDE_ALL_BUT_THREAD_POOLS 2u
