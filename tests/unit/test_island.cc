// The name board, and which call sites are rewritten.
#include "remote/files/cache/name_board.h"
#include "remote/forwarding/island/call_sites.h"
#include <cstring>
#include <doctest/doctest.h>
#include <memory>
#include <set>
#include <string>
#include <sys/stat.h>

using namespace omx;

TEST_CASE("a name is taken off the board with all that lies below it, and no other") {
    auto news = std::make_unique<omx_news>();
    NameBoard board(news.get());
    auto shown = [&] {
        std::set<std::string> all;
        for (auto& n : news->names)
            if (n.length) all.emplace(n.path, n.length);
        return all;
    };
    for (auto path : {"/a", "/a/b", "/a/b/c", "/a/bc", "/ab", "/b/a"}) board.put(path, 0);
    for (auto path : {"", "/", "a", "//a", "/a/", "/a/./b", "/a/../b", "/a//b"}) board.put(path, 0);       // another way to the same
    board.put("/" + std::string(OMX_NAME_LONGEST, 'x'), 0);
    CHECK(shown() == std::set<std::string>{"/a", "/a/b", "/a/b/c", "/a/bc", "/ab", "/b/a"});
    board.take_back({"/a", false, {{.name = "b"}, {.name = "c"}}});
    CHECK(shown() == std::set<std::string>{"/a", "/a/bc", "/ab", "/b/a"});
    board.take_back({"/", false, {{.name = "a"}}});
    CHECK(shown() == std::set<std::string>{"/ab", "/b/a"});
    for (int i = 0; i < 5 * OMX_NAMES; i++) board.put("/many/" + std::to_string(i), ENOENT);           // the last ones stay
    CHECK(shown().contains("/many/" + std::to_string(5 * OMX_NAMES - 1)));
    board.take_back({"/", false, {{.name = "many"}, {.name = "ab"}, {.name = "b"}}});
    CHECK(shown().empty());
}

TEST_CASE("only known shapes of a call are rewritten, and nothing that is jumped into") {
    auto can_be_rewritten = [](auto... where) { return find_site(where...).value_or(CallSite()).original.size(); };
    Bytes code(256, std::byte{0x90});
    auto put = [&](size_t at, std::initializer_list<uint8_t> bytes) {
        for (auto b : bytes) code[at++] = std::byte{b};
    };
    GuestAddr start(0x10000), site(0x10000 + 100);
    put(100, {0x0f, 0x05, 0x48, 0x3d, 0x00, 0xf0, 0xff, 0xff});
    CHECK(can_be_rewritten(View(code), start, site));
    put(104, {0x01});
    CHECK(can_be_rewritten(View(code), start, site) == 8);
    CHECK_FALSE(can_be_rewritten(View(code), start, GuestAddr(0x10000 + 99)));
    CHECK_FALSE(can_be_rewritten(View(code), start, GuestAddr(0x10000 + 250)));
    CHECK_FALSE(can_be_rewritten(View(code), start, GuestAddr(0xffff)));
    SUBCASE("a comparison of eax is a byte shorter, and what follows it may be jumped to") {
        put(102, {0x3d, 0x00, 0xf0, 0xff, 0xff, 0x77});
        put(50, {0xeb, 55});
        CHECK(can_be_rewritten(View(code), start, site) == 7);
    }
    SUBCASE("jumps to the site itself are welcome") {
        put(50, {0xeb, 48});
        CHECK(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("a short jump behind the system call") {
        put(50, {0x74, 50});
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("what would lead into the middle of an instruction is no jump") {
        put(50, {0x74, 55});
        CHECK(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("a near jump from behind") {
        put(200, {0xe9, 0x99, 0xff, 0xff, 0xff});      // 205 - 103 = 102
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("a conditional near jump") {
        put(10, {0x0f, 0x84, 86, 0, 0, 0});
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("the site of syscall(3)") {
        put(95, {0x4c, 0x8b, 0x4c, 0x24, 0x08});
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("a site that begins before its system call may be jumped to, but that call may not") {
        put(95, {0x48, 0x8b, 0x44, 0x24, 0x10, 0x0f, 0x05, 0x5b, 0xc3});
        put(50, {0xeb, 43, 0xeb, 48});
        CHECK(can_be_rewritten(View(code), start, site) == 7);
        put(50, {0xeb, 48});
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("another comparison") {
        put(103, {0x3c});
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
}

TEST_CASE("a rewritten site traps where its comparison was") {
    for (unsigned i = 0; i < OMX_SITES; i++) CHECK(site_jump(i)[OMX_SITE_TRAP - 1] == std::byte{0xcc});
}
