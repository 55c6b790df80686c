// A compressed frame unpacks to what was packed. A damaged one is refused, or stays within the bounds.
#include "protocol/compression/frame_codec.h"
#include "tests/fuzz/mutate.h"

using namespace omx;

int main(int argc, char** argv) {
    fuzz::Session session(argc, argv);
    auto& random = session.random;
    while (session.goes_on()) {
        FrameCodec codec;
        Bytes original;
        while (original.size() < kLeastCompressedBytes) {
            auto piece = fuzz::noise(random, 40);
            for (auto times = random() % 20; times > 0; times--) Writer(original).raw(piece.data(), piece.size());
        }
        auto packed = codec.pack(FrameType::pages, original, {});
        auto whole = codec.unpack(packed);
        OMX_CHECK(packed.empty() || (whole && std::ranges::equal(whole->body, original)), "unpacking a whole frame");
        Bytes body(packed.begin(), packed.end());
        fuzz::mutate(body, random, 1, [&](auto&&...) { return random() >> random() % 64; });
        auto damaged = codec.unpack(body);
        OMX_CHECK(!damaged || damaged->body.size() / kMostCompressionRatio <= body.size(), "unpacking a damaged frame");
    }
}
