#include <doctest/doctest.h>

#include "protocol/base/words.h"

using namespace omx;

TEST_CASE("command words: lists") {
    using Items = std::vector<std::string>;
    CHECK(split_list(" a, b ,c,") == Items{"a", "b", "c"});
    CHECK(split_list("a,,b") == Items{"a", "", "b"});
    CHECK(split_list("unix:/a b") == Items{"unix:/a b"});
    CHECK(split_list(" ").empty());
}

TEST_CASE("command words: sizes") {
    CHECK(parse_size("0") == 0);
    CHECK(parse_size("12B") == 12);
    CHECK(parse_size("64k") == 64 << 10);
    CHECK(parse_size("2 MiB") == 2 << 20);
    CHECK(parse_size("1.5GB") == 3 << 29);
    CHECK(parse_size("18446744073709551615") == UINT64_MAX);
    for (const char* wrong : {"", "-1", "G", "1.5", "1.2.3G", "1X", "1Gx", "16E", "18446744073709551616"})
        CHECK_MESSAGE(!parse_size(wrong), std::string(wrong));
}

TEST_CASE("command words: times") {
    CHECK(parse_time("5s") == 5);
    CHECK(parse_time("5 MIN") == 300);
    CHECK(parse_time("1.5h") == 5400);
    CHECK(parse_time("2d") == 172800);
    CHECK(parse_time("60", 1) == 60);
    for (const char* wrong : {"", "60", "s", "-1s", "5ms", "1h30m", "infs", "nans", "1e999h"})
        CHECK_MESSAGE(!parse_time(wrong), std::string(wrong));
}

TEST_CASE("command words: the closest one") {
    const std::vector<std::string> known{"run", "node", "nodes", "ps", "migrate"};
    CHECK(closest_word("rnu", known) == "run");
    CHECK(closest_word("PS", known) == "ps");
    CHECK(closest_word("mig", known) == "migrate");
    CHECK(closest_word("ndoes", known) == "nodes");
    CHECK(closest_word("ls", known).empty());
    CHECK(closest_word("make", known).empty());
}

TEST_CASE("command words: parts and whole numbers") {
    using Items = std::vector<std::string>;
    CHECK(split("a\n\nb\n") == Items{"a", "", "b"});
    CHECK(split("a:", ':') == Items{"a"});
    CHECK(split("").empty());
    CHECK(parse_number<uint16_t>("65535") == 65535);
    for (const char* wrong : {"", "65536", "-1", " 1", "1 ", "1x"}) CHECK_FALSE(parse_number<uint16_t>(wrong));
    CHECK(counted(1, "process", "es") == "1 process");
    CHECK(counted(0, "guest") == "0 guests");
}
