#include <doctest/doctest.h>

#include "loader/os/cpu.h"
#include "loader/vector_state.h"

using namespace omx;

namespace {

constexpr uint64_t kAvx2 = 0x7, kAvx512 = 0xe7, kPkru = 0x200;
constexpr size_t kEnabledAt = 464, kInUseAt = 512, kAvx2Bytes = 832;

uint64_t word_at(const Image& image, size_t at) {
    return Reader(View(image.threads.back().xstate).subspan(at)).get<uint64_t>();
}

// Its second thread uses these components of an AVX-512 machine.
Image image_using(uint64_t in_use) {
    Image image;
    image.threads.resize(2);
    auto& state = image.threads.back().xstate;
    state.assign(2696, std::byte{0x5a});
    uint64_t enabled = kAvx512 | kPkru;
    std::memcpy(&state[kEnabledAt], &enabled, sizeof enabled);
    std::memcpy(&state[kInUseAt], &in_use, sizeof in_use);
    return image;
}

}  // namespace

TEST_CASE("registers in use that the CPU lacks are named") {
    auto image = image_using(kAvx2 | 0x80);
    auto fits = fit_vector_state(image, kAvx2, kAvx2Bytes);
    REQUIRE_FALSE(fits);
    CHECK(fits.error().what.ends_with("(xstate:hi16_zmm)"));
}

TEST_CASE("components that are not in use are dropped, and the rest is kept") {
    auto image = image_using(kAvx2 | kPkru);
    REQUIRE(fit_vector_state(image, kAvx2, kAvx2Bytes));
    CHECK(word_at(image, kInUseAt) == kAvx2);
    CHECK(word_at(image, kEnabledAt) == kAvx2);
    CHECK(image.threads.back().xstate.size() == kAvx2Bytes);
    CHECK(image.threads.back().xstate.back() == std::byte{0x5a});
}

TEST_CASE("an equal CPU takes the state as it is") {
    auto image = image_using(kAvx512 | kPkru);
    auto before = image.threads.back().xstate;
    REQUIRE(fit_vector_state(image, kAvx512 | kPkru, before.size()));
    CHECK(image.threads.back().xstate == before);
}

TEST_CASE("a CPU's components are those of its XCR0") {
    auto home = cpu_features(), node = home;
    REQUIRE(change_features(home, "+xstate:opmask,+xstate:pkru"));
    REQUIRE(change_features(node, "-xstate:opmask,-xstate:pkru"));
    CHECK(xsave_names(missing_components(home, node)) == "xstate:opmask");
    CHECK(missing_components(node, home) == 0);
}
