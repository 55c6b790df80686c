#include "remote/files/contents/large_twin.h"

#include <emmintrin.h>
#include <sys/mman.h>
#include <unistd.h>

namespace omx {

using mapping::kChunkBytes;

Result<std::unique_ptr<LargeTwin>> LargeTwin::make(size_t bytes) {
    void* memory = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (memory == MAP_FAILED) return fail_errno("memory for a large shared mapping");
    madvise(memory, bytes, MADV_DONTFORK);
    return std::make_unique<LargeTwin>(std::span(static_cast<std::byte*>(memory), bytes));
}

LargeTwin::~LargeTwin() { munmap(memory_.data(), memory_.size()); }

void LargeTwin::agree(uint64_t offset, View data) {
    std::ranges::copy(data, memory_.data() + offset);
    for (auto chunk = offset / kChunkBytes; chunk * kChunkBytes < offset + data.size(); chunk++)
        has_data_[chunk] = true;
}

void LargeTwin::take(const std::byte* now, int fd, const std::function<void(mapping::Stores)>& report) {
    size_t next_data = 0;
    for (size_t from = 0; from < memory_.size(); from += kChunkBytes) {
        size_t end = std::min(from + kChunkBytes, memory_.size());
        if (fd >= 0 && !has_data_[from / kChunkBytes]) {
            if (next_data <= from) next_data = static_cast<size_t>(lseek(fd, static_cast<off_t>(from), SEEK_DATA));
            if (next_data >= end) continue;
            has_data_[from / kChunkBytes] = true;
        }
        if (std::memcmp(now + from, &memory_[from], end - from) != 0) take_chunk(now, from, end, report);
    }
}

// Each byte is read once, because guests go on storing. Both mappings are whole pages, so a block never leaves them.
void LargeTwin::take_chunk(const std::byte* now, size_t from, size_t end,
                           const std::function<void(mapping::Stores)>& report) {
    constexpr size_t kBlockBytes = 256;
    auto differs = [&](size_t at) {
        return at < end && std::memcmp(now + at, &memory_[at], std::min(kBlockBytes, end - at)) != 0;
    };
    mask_.resize(kChunkBytes / 8);
    for (size_t at = from; at < end; at += kBlockBytes) {
        size_t start = at;
        while (differs(at))
            for (size_t block_end = at + kBlockBytes; at < block_end; at += sizeof(__m128i)) {
                auto* agreed = reinterpret_cast<__m128i*>(memory_.data() + at);
                auto current = _mm_loadu_si128(reinterpret_cast<const __m128i*>(now + at));
                asm("" : "+x"(current));
                auto bits = static_cast<uint16_t>(~_mm_movemask_epi8(_mm_cmpeq_epi8(current, *agreed)));
                std::memcpy(&mask_[(at - start) / 8], &bits, sizeof bits);
                *agreed = current;
            }
        if (size_t bytes = std::min(at, end) - start)
            report({0, start, View(mask_).first((bytes + 7) / 8), memory_.subspan(start, bytes)});
    }
}

}  // namespace omx
