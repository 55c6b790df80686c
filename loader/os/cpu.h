// What this CPU shows an unprivileged program (CPUID leaves 1, 7.0, 7.1, 0xd.0, 0xd.1, 0x80000001, 0x80000008, XCR0 …).
// Only what a program can use by itself and would miss after a move is kept: no topology, no cache sizes, no features
// for kernels or hypervisors, no mere speed (erms, fsrm). Two CPUs of one model are always equal, and so are all cores.
#pragma once
#include "protocol/wire/frames.h"

namespace omx {

CpuFeatures cpu_features();
// Names of features that `node` has and `home` lacks, comma separated.
// Names as in /proc/cpuinfo; a bit without a name as leaf7.1.eax.bit9.
std::string features_beyond(const CpuFeatures& node, const CpuFeatures& home);
// Each feature of `a` that `b` has too, or lacks.
CpuFeatures common_features(const CpuFeatures& a, const CpuFeatures& b);
CpuFeatures features_without(const CpuFeatures& a, const CpuFeatures& b);
// By a name as above, or cpuid_fault: the kernel can make CPUID fault.
bool has_feature(const CpuFeatures&, std::string_view name);
// The offset of an XSAVE component that differs between vendors; 0: not known.
uint32_t xsave_offset(const CpuFeatures&, unsigned component);

// eax, ebx, ecx and edx.
using CpuidAnswer = std::array<uint32_t, 4>;
// Removes from this CPU's answer what `shown` lacks.
CpuidAnswer masked_cpuid(uint32_t leaf, uint32_t subleaf, CpuidAnswer, const CpuFeatures& shown);

// Tests only: another CPU's description, from words like +avx512f and -avx2. Names as above.
Status change_features(CpuFeatures&, std::string_view words);

}  // namespace omx
