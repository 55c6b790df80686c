// How a supervisor tells wide.c the number of CPUs.
#pragma once

#define OMX_WIDE_VARIABLE "OMXSUP_WIDE_CPUS="
