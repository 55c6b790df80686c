#include "loader/image/remote_regions.h"

#include <linux/seccomp.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/guest_memory.h"

namespace omx {

std::vector<Region> remote_regions(const Image& image) {
    std::vector<Region> regions;
    for (const auto& region : image.regions)
        if (region.file >= 0 && is_remote(image.files[static_cast<size_t>(region.file)])) regions.push_back(region);
    return regions;
}

// Only the low half of an address is compared, because the worker checks each stop anyway.
std::vector<sock_filter> remote_memory_filter(const std::vector<Region>& regions) {
    constexpr uint32_t kArguments = offsetof(seccomp_data, args);
    constexpr sock_filter kStop = BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE),
                          kAllow = BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    std::vector<sock_filter> program;
    auto load = [&](uint32_t offset) { program.push_back(BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offset)); };
    auto skip = [&](uint32_t value, uint8_t if_equal, uint8_t otherwise) {
        program.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, value, if_equal, otherwise));
    };
    load(offsetof(seccomp_data, nr));
    for (auto number :
         std::array<uint32_t, 4>{SYS_futex_waitv, abi::kFutexWait - 1, abi::kFutexWait, abi::kFutexWait + 1})
        skip(number, 0, 1), program.push_back(kStop);
    skip(SYS_futex, 5, 0);
    skip(SYS_mremap, 4, 0);
    skip(SYS_madvise, 0, 2);
    load(kArguments + 2 * sizeof(uint64_t));
    skip(MADV_REMOVE, 1, 0);
    program.push_back(kAllow);
    for (const auto& region : regions) {
        load(kArguments);
        program.push_back(BPF_STMT(BPF_ALU | BPF_SUB | BPF_K, static_cast<uint32_t>(region.start)));
        program.push_back(BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, static_cast<uint32_t>(region.end - region.start), 1, 0));
        program.push_back(kStop);
    }
    program.push_back(kAllow);
    return program;
}

// The link of a remote mutex cannot be read on a node. But a second mutex is seen there while it is being acquired.
std::optional<uint64_t> only_robust_mutex(HomeTid tid, GuestMemory& memory) {
    uint64_t head = 0, second = 0;
    size_t bytes = 0;
    std::array<uint64_t, 3> list{};
    if (syscall(SYS_get_robust_list, tid.value, &head, &bytes) != 0 || !read_object(memory, head, list)) return 0;
    auto [first, word_offset, pending] = list;
    if (first == head) return pending ? pending + word_offset : 0;
    if ((pending && pending != first) || (read_object(memory, first & ~uint64_t{1}, second) && second != head))
        return std::nullopt;
    return first + word_offset;
}

}  // namespace omx
