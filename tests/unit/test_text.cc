#include <doctest/doctest.h>

#include <random>

#include "protocol/base/text.h"

using namespace omx;
using namespace std::literals;

TEST_CASE("printable keeps ASCII and valid UTF-8") {
    for (auto text : {"", " plain ~text", "\u00a0\u00e9", "\u0800\ud7ff\ue000", "\U00010000\U0010ffff"})
        CHECK(printable(text) == text);
}

TEST_CASE("printable replaces each byte of a control character") {
    CHECK(printable("a\0b\n\t\x1b[m\x7f"sv) == "a?b???[m?");
    CHECK(printable("\xc2\x80\xc2\x9f") == "????");
}

TEST_CASE("printable replaces, keeps or escapes the controls of direction") {
    // NOLINTNEXTLINE(misc-misleading-bidirectional): they are the subject.
    const std::string text = "a\u202e\u05d0\u2066\u200f\u061c";
    CHECK(printable(text) == "a???\u05d0????????");
    CHECK(printable(text, BidiControls::keep) == text);
    CHECK(printable(text, BidiControls::escape) == "a\\u202e\u05d0\\u2066\\u200f\\u061c");
    CHECK(printable("\u200d\u202f\u2065\u206a") == "\u200d\u202f\u2065\u206a");
}

TEST_CASE("printable replaces each byte of invalid UTF-8") {
    SUBCASE("overlong") { CHECK(printable("\xc0\xaf \xe0\x9f\xbf \xf0\x8f\xbf\xbf") == "?? ??? ????"); }
    SUBCASE("surrogate") { CHECK(printable("\xed\xa0\x80 \xed\xbf\xbf") == "??? ???"); }
    SUBCASE("beyond Unicode") { CHECK(printable("\xf4\x90\x80\x80 \xf8\x88\x80\x80\x80 \xff") == "???? ????? ?"); }
    SUBCASE("cut off") { CHECK(printable("\x80 \xe2\x82x \xe2\x82") == "? ??x ??"); }
}

TEST_CASE("printable keeps the length of any text, and leaves its own result alone") {
    std::mt19937 random(1);
    for (int round = 0; round < 1000; round++) {
        std::string text(random() % 40, 0);
        for (auto& byte : text) byte = static_cast<char>(random());
        auto safe = printable(text);
        REQUIRE(safe.size() == text.size());
        REQUIRE(printable(safe) == safe);
    }
}
