// Damaged bodies of `delegation`, `mapping`, `checkpoint` and `route` frames are refused, or encode again.
#include <chrono>
#include <cstdio>

#include "protocol/delegation/mapping_messages.h"
#include "protocol/delegation/messages.h"
#include "protocol/pieces/messages.h"
#include "protocol/recovery/messages.h"
#include "protocol/security/route_messages.h"
#include "tests/fuzz/mutate.h"

using namespace omx;
using namespace omx::fuzz;

namespace {

template <class Variant>
Bytes one_of_each() {
    Bytes body;
    [&]<size_t... Index>(std::index_sequence<Index...>) {
        (codec::append(body, Variant(std::in_place_index<Index>)), ...);
    }(std::make_index_sequence<std::variant_size_v<Variant>>());
    return body;
}

template <class Variant>
void try_damaged(Random& random) {
    auto body = one_of_each<Variant>();
    Bytes again, file(64);
    if constexpr (std::is_same_v<Variant, mapping::FromNode>)
        codec::append<Variant>(body, mapping::Stores{1, 43, View(file).first(3), View(file).first(21)});
    mutate(body, random, 0, [&](auto&&...) { return random() % 2 ? random() % 64 : ~(random() % 64); });
    bool is_whole = codec::for_each<Variant>(body, [&]<class Message>(const Message& message) {
        if constexpr (std::is_same_v<Message, mapping::Stores>) {
            if (message.fits(file.size())) message.apply_to(file.data() + message.offset);
        }
        return codec::append<Variant>(again, message), true;
    });
    if (is_whole != (again.size() == body.size())) throw std::logic_error("bytes were skipped or invented");
}

}  // namespace

int main(int argc, char** argv) try {
    uint64_t seed = argc > 2 ? std::strtoull(argv[2], nullptr, 10) : std::random_device()();
    std::printf("seed %lu\n", seed);
    Random random(seed);
    std::chrono::duration<double> time(argc > 1 ? std::strtod(argv[1], nullptr) : 1);
    for (auto end = std::chrono::steady_clock::now() + time; std::chrono::steady_clock::now() < end;) {
        try_damaged<delegation::FromNode>(random);
        try_damaged<delegation::FromHome>(random);
        try_damaged<pieces::ToHome>(random);
        try_damaged<pieces::FromHome>(random);
        try_damaged<pieces::ToCache>(random);
        try_damaged<pieces::FromCache>(random);
        try_damaged<mapping::FromNode>(random);
        try_damaged<mapping::FromHome>(random);
        try_damaged<checkpoint::FromNode>(random);
        try_damaged<checkpoint::FromHome>(random);
        try_damaged<route::Message>(random);
        try_damaged<std::variant<checkpoint::ProtectionStatus>>(random);
    }
} catch (const std::exception& error) {
    std::fprintf(stderr, "fuzz_delegation: %s\n", error.what());
    return 1;
}
