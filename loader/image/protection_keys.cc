#include "loader/image/protection_keys.h"
#include "loader/image/image_check.h"
#include <algorithm>
#include <cpuid.h>
#include <sys/mman.h>
#include <sys/syscall.h>

namespace omx {
namespace {

constexpr uint64_t kKeys = 16;                 // of x86-64; 0 is everybody's

// The kernel gives such a mapping a key that forbids reading: the lowest that is free, the first time. To the process it isn't allocated.
bool has_kernels_key(const Image& image, const Region& g) { return g.key() && g.prot == PROT_EXEC && !(image.keys >> g.key() & 1); }

}  // namespace

bool has_protection_keys() {
    static const bool has = [] {               // CPUID is an exit of a virtual machine
        unsigned a = 0, b = 0, c = 0, d = 0;
        return __get_cpuid_count(7, 0, &a, &b, &c, &d) && (c & bit_OSPKE);
    }();
    return has;
}

bool uses_protection_keys(const Image& image) {
    return image.keys || std::ranges::any_of(image.regions, [&](auto& g) { return g.key() && !has_kernels_key(image, g); });
}

// The key is looked at before the address (mm/mprotect.c), at which nothing can be mapped.
SystemCalls asking_for_keys() {
    constexpr uint64_t kNowhere = 1ull << 62;
    SystemCalls calls;
    for (uint64_t key = 1; key < kKeys && has_protection_keys(); key++)
        calls.push_back({SYS_pkey_mprotect, {kNowhere, kPage, PROT_NONE, key}, "", true});
    return calls;
}

uint16_t keys_told(std::span<const int64_t> results) {
    uint16_t keys = 0;
    for (size_t i = 0; i < results.size(); i++)
        if (results[i] == -ENOMEM) keys |= static_cast<uint16_t>(2 << i);
    return keys;
}

SystemCalls taking_all_keys(const Image& image) {
    SystemCalls calls(kKeys - 1, {SYS_pkey_alloc, {}, "taking a protection key"});
    auto only_executed = std::ranges::find_if(image.regions, [&](auto& g) { return has_kernels_key(image, g); });
    if (only_executed != image.regions.end())
        calls.push_back({SYS_pkey_free, {only_executed->key()}, "taking a protection key"});
    return calls;
}

// Also one that has been freed since.
SystemCalls giving_regions_their_keys(const Image& image) {
    SystemCalls calls;
    for (auto& g : image.regions)
        if (g.key() && !has_kernels_key(image, g))
            calls.push_back(
                {SYS_pkey_mprotect, {g.start, g.end - g.start, g.prot, g.key()}, "giving memory its protection key"});
    return calls;
}

SystemCalls giving_back_other_keys(const Image& image) {
    SystemCalls calls;
    for (uint64_t key = 1; key < kKeys; key++)
        if (!(image.keys >> key & 1)) calls.push_back({SYS_pkey_free, {key}, "", true});
    return calls;
}

}  // namespace omx
