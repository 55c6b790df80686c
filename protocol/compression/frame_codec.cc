#include "protocol/compression/frame_codec.h"

#include <lz4.h>

namespace omx {
namespace {

struct PackedHead {
    uint32_t type = 0, bytes = 0, block_bytes = 0;
};

char* room_in(Bytes& buffer, size_t bytes) {
    if (buffer.size() < bytes) buffer.resize(bytes);
    return reinterpret_cast<char*>(buffer.data());
}

}  // namespace

bool is_compressible(FrameType type, size_t bytes) {
    using enum FrameType;
    constexpr std::array kTypes{reply, pages, pages_ahead, checkpoint, file_data, cache, delegation, mapping, pieces};
    return bytes >= kLeastCompressedBytes && bytes <= kMostCompressedBytes && std::ranges::count(kTypes, type);
}

View FrameCodec::pack(FrameType type, View head, View tail) {
    size_t bytes = head.size() + tail.size();
    if (!is_compressible(type, bytes)) return {};
    if (!tail.empty()) {
        joined_.assign(head.begin(), head.end());
        joined_.insert(joined_.end(), tail.begin(), tail.end());
        head = joined_;
    }
    size_t most = bytes - bytes / 16;
    char* out = room_in(packed_, most);
    int block = LZ4_compress_default(reinterpret_cast<const char*>(head.data()), out + sizeof(PackedHead),
                                     static_cast<int>(bytes), static_cast<int>(most - sizeof(PackedHead)));
    if (block <= 0) return {};
    PackedHead front{static_cast<uint32_t>(type), static_cast<uint32_t>(bytes), static_cast<uint32_t>(block)};
    std::memcpy(out, &front, sizeof front);
    size_t used = sizeof front + front.block_bytes, padded = std::max(used, bytes / kMostCompressionRatio);
    std::fill(out + used, out + padded, 0);
    return View(packed_).first(padded);
}

std::optional<FrameCodec::Unpacked> FrameCodec::unpack(View body) {
    Reader in(body);
    auto head = in.get<PackedHead>();
    auto block = in.raw(head.block_bytes);
    auto type = static_cast<FrameType>(head.type);
    if (!in.ok() || head.type > UINT16_MAX || !is_compressible(type, head.bytes)) return std::nullopt;
    if (body.size() >= head.bytes || body.size() < head.bytes / kMostCompressionRatio) return std::nullopt;
    int bytes = LZ4_decompress_safe(reinterpret_cast<const char*>(block.data()), room_in(unpacked_, head.bytes),
                                    static_cast<int>(block.size()), static_cast<int>(head.bytes));
    if (bytes != static_cast<int>(head.bytes)) return std::nullopt;
    return Unpacked{type, View(unpacked_).first(head.bytes)};
}

}  // namespace omx
