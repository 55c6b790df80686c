// Frames are compressed only where that saves time, and arrive as they were sent.
#include <random>

#include "protocol/compression/link_compression.h"
#include "tests/unit/link_pair.h"
#include "tests/unit/recording.h"

using namespace omx;

namespace {

constexpr size_t kTestFrameBytes = 128 << 10;
constexpr double kGigabit = 118e6;

// The sender waits for the link as long as it is not compressing.
struct ModelLink {
    double bytes_per_second = kGigabit, ratio = 2.5, packed_per_second = 500e6;
    CompressionPolicy policy;

    // Returns the share of the frames that it has tried to compress.
    double send(unsigned frames = 8000) {
        unsigned tried = 0;
        for (unsigned i = 0; i < frames; i++) {
            double cpu_time = 0, bytes = kTestFrameBytes;
            if (policy.should_try(kTestFrameBytes)) {
                tried++;
                cpu_time = bytes / packed_per_second;
                bytes /= ratio;
                policy.note_try(kTestFrameBytes - static_cast<size_t>(bytes), cpu_time);
            }
            if (policy.note_sent(static_cast<size_t>(bytes), std::max(0.0, bytes / bytes_per_second - cpu_time)))
                policy.end_window(std::nullopt);
        }
        return static_cast<double>(tried) / frames;
    }
};

Bytes packed_copy(FrameCodec& codec, View body) {
    auto packed = codec.pack(FrameType::pages, body.first(17), body.subspan(17));
    return {packed.begin(), packed.end()};
}

Bytes half_random(size_t random_bytes = kTestFrameBytes / 2) {
    Bytes body(kTestFrameBytes);
    std::mt19937 random(random_bytes);
    std::generate_n(body.begin(), random_bytes, [&] { return static_cast<std::byte>(random()); });
    return body;
}

}  // namespace

TEST_CASE("compression: it is used only where it saves time") {
    CHECK(ModelLink{}.send() > 0.95);
    CHECK(ModelLink{.ratio = 8}.send() > 0.95);
    CHECK(ModelLink{.bytes_per_second = 10 * kGigabit}.send() == 0);
    CHECK(ModelLink{.ratio = 1}.send() < 0.04);
    CHECK(ModelLink{.packed_per_second = 50e6}.send() < 0.04);
}

TEST_CASE("compression: over TCP, a slow network counts, but neither a busy receiver nor a long way") {
    auto starts = [](double waited, double busy, double round_trip) {
        CompressionPolicy policy;
        for (int frame = 1; frame < 100; frame++)
            if (policy.note_sent(kTestFrameBytes, waited))
                policy.end_window(NetworkSample{frame * busy, round_trip, kTestFrameBytes / busy});
        return policy.should_try(kTestFrameBytes);
    };
    CHECK(starts(1e-3, 1e-3, 1e-2));
    CHECK(starts(0, 1e-3, 1e-4));
    CHECK_FALSE(starts(1e-3, 1e-4, 1e-5));
    CHECK_FALSE(starts(0, 1e-3, 9e-4));
}

TEST_CASE("compression: it follows changes of the link and the data, but not one stall") {
    ModelLink link{.bytes_per_second = 10 * kGigabit, .ratio = 1};
    link.policy.note_sent(kTestFrameBytes, 10);
    CHECK(link.send() == 0);
    link.bytes_per_second = kGigabit;
    link.send();
    link.ratio = 3;
    CHECK(link.send() > 0.95);
    link.bytes_per_second = 10 * kGigabit;
    link.send(2000);
    CHECK(link.send() == 0);
}

TEST_CASE("compression: a frame does not depend on those before it") {
    FrameCodec codec;
    const Bytes zeroes(kTestFrameBytes);
    auto padded = packed_copy(codec, zeroes), first = packed_copy(codec, half_random());
    CHECK(padded.size() == kTestFrameBytes / kMostCompressionRatio);
    CHECK((packed_copy(codec, half_random()) == first));
    CHECK((packed_copy(codec, zeroes) == padded));
    CHECK(packed_copy(codec, half_random(kTestFrameBytes)).empty());
    CHECK(codec.pack(FrameType::call, zeroes, {}).empty());
}

TEST_CASE("compression: a recorded body is read, and one beyond the bounds is refused") {
    FrameCodec codec;
    auto body = Recording("compressed-v31.txt").take("pages");
    CHECK(std::ranges::equal(codec.unpack(body).value_or(FrameCodec::Unpacked()).body, Bytes(4096, std::byte{'x'})));
    CHECK_FALSE(codec.unpack(View(body).first(body.size() - 1)));
    for (auto [offset, word] : {std::pair(0, 83U), {0, 34U + 65536}, {4, 4097U}, {4, 1U << 31}, {8, 501U}, {8, 5U}}) {
        auto wrong = body;
        std::memcpy(wrong.data() + offset, &word, sizeof word);
        CHECK_FALSE(codec.unpack(wrong));
    }
}

TEST_CASE_FIXTURE(LinkPair, "compression: a link unpacks frames only if it has agreed to") {
    FrameCodec codec;
    auto body = half_random(), packed = packed_copy(codec, body);
    peer.allow_compression();
    for (auto* end : {&link, &peer}) end->send(FrameType::compressed, 7, View(packed));
    auto frame = sent(FrameType::pages);
    CHECK((frame.id == 7 && std::ranges::equal(frame.body, body)));
    CHECK(peer.counters().saved_in == body.size() - packed.size());
    auto refused = link.receive_wait(10'000);
    CHECK((!refused && refused.error().code == EPROTO));
}
