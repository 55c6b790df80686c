#include <doctest/doctest.h>

#include <map>

#include "protocol/security/hex.h"

using namespace omx;

namespace {

struct PaddedPair {
    uint8_t small = 0;
    uint32_t large = 0;
    [[nodiscard]] bool is_sound() const { return small < 100; }
};

struct NestedRecord {
    std::vector<PaddedPair> pairs;
    bool flag = false;
    codec::Text<2> text;
};

struct ReorderedRecord {
    uint8_t first = 0, second = 0, unsent = 0;
    OMX_FIELDS(second, first)
};

struct LocalRecord {
    std::string text;
    float measure = 0;
    std::map<int, Result<std::string>> results;
    Status status;
};

}  // namespace

TEST_CASE("codec: a struct is encoded as its members without padding, or as its list of fields") {
    CHECK(to_hex(NestedRecord{{{1, 2}}, true, "abc"}) == "01000000010200000001020000006162");
    CHECK(to_hex(ReorderedRecord{1, 2, 3}) == "0201");
}

TEST_CASE("codec: the entries of a map have no padding in either dialect") {
    using Map = std::map<uint8_t, uint32_t>;
    const Map sent{{1, 2}};
    CHECK(to_hex(sent) == "010000000102000000");
    CHECK(from_bytes<Map, codec::Local>(to_bytes<codec::Local>(sent)) == sent);
}

TEST_CASE("codec: an unsound record, a bad flag, a long text and a wrong length are refused") {
    CHECK(from_hex<NestedRecord>("01000000010200000001020000006162"));
    CHECK_FALSE(from_hex<NestedRecord>("01000000640200000001020000006162"));
    CHECK_FALSE(from_hex<NestedRecord>("01000000010200000002020000006162"));
    CHECK_FALSE(from_hex<NestedRecord>("0100000001020000000103000000616263"));
    CHECK_FALSE(from_hex<NestedRecord>("ffffffff010200000001020000006162"));
    CHECK_FALSE(from_hex<NestedRecord>("0100000001020000000102000000616200"));
}

TEST_CASE("codec: the local dialect changes no value") {
    const LocalRecord sent{std::string(5000, '\n'), -1, {{1, "one"}, {2, fail_errno("two", EIO)}}, fail("three")};
    auto got = from_bytes<LocalRecord, codec::Local>(to_bytes<codec::Local>(sent)).value_or(LocalRecord());
    CHECK(got.text == sent.text);
    CHECK(got.measure == -1);
    CHECK(got.results.at(1).value() == "one");
    REQUIRE_FALSE(got.results.at(2));
    CHECK(got.results.at(2).error().code == EIO);
    REQUIRE_FALSE(got.status);
    CHECK(got.status.error().what == "three");
}
