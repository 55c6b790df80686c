// What home has of a large shared mapping, so that the bytes which guests have changed can be found.
#pragma once
#include <functional>
#include <memory>

#include "protocol/base/result.h"
#include "protocol/delegation/mapping_messages.h"

namespace omx {

class LargeTwin {
public:
    // It begins as zeroes, which take no memory.
    static Result<std::unique_ptr<LargeTwin>> make(size_t bytes);
    explicit LargeTwin(std::span<std::byte> memory)
        : memory_(memory), has_data_(memory.size() / mapping::kChunkBytes + 1) {}
    ~LargeTwin();
    LargeTwin(const LargeTwin&) = delete;
    LargeTwin& operator=(const LargeTwin&) = delete;

    void agree(uint64_t offset, View data);
    // Reports where `now` differs, and follows it. The holes of `fd`, which is the same file or -1, are not touched.
    void take(const std::byte* now, int fd, const std::function<void(mapping::Stores)>& report);

private:
    void take_chunk(const std::byte* now, size_t from, size_t end, const std::function<void(mapping::Stores)>& report);

    std::span<std::byte> memory_;
    std::vector<bool> has_data_;  // For each chunk.
    Bytes mask_;
};

}  // namespace omx
