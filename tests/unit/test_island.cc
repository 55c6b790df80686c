// The island's code, run in this very process: a call site of ours is rewritten as a guest's would be.
#include "loader/blobs.h"
#include "loader/restore/restore.h"
#include "remote/fastpath/call_sites.h"
#include "remote/process/island_state.h"
#include "remote/fs/name_board.h"
#include <cstring>
#include <fcntl.h>
#include <doctest/doctest.h>
#include <memory>
#include <set>
#include <string>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

using namespace omx;

namespace {

// long call(long nr, long a, long b, long c), as glibc has it: the result, or -1 where the comparison says "error".
constexpr uint8_t kFunction[] = {
    0x48, 0x89, 0xf8,                         //  0: mov %rdi, %rax
    0x48, 0x89, 0xf7,                         //  3: mov %rsi, %rdi
    0x48, 0x89, 0xd6,                         //  6: mov %rdx, %rsi
    0x48, 0x89, 0xca,                         //  9: mov %rcx, %rdx
    0x0f, 0x05,                               // 12: syscall
    0x48, 0x3d, 0x00, 0xf0, 0xff, 0xff,       // 14: cmp $-4096, %rax
    0x77, 0x01,                               // 20: ja  23
    0xc3,                                     // 22: ret
    0x48, 0xc7, 0xc0, 0xff, 0xff, 0xff, 0xff, // 23: mov $-1, %rax
    0xc3,
};
constexpr uint64_t kSite = 12;
// The same with an int for its result, as fstatat has it.
constexpr uint8_t kShortFunction[] = {
    0x48, 0x89, 0xf8, 0x48, 0x89, 0xf7, 0x48, 0x89, 0xd6, 0x48, 0x89, 0xca,
    0x0f, 0x05,                               // 12: syscall
    0x3d, 0x00, 0xf0, 0xff, 0xff,             // 14: cmp $-4096, %eax
    0x77, 0x01,                               // 19: ja  22
    0xc3,                                     // 21: ret
    0x48, 0xc7, 0xc0, 0xff, 0xff, 0xff, 0xff, // 22: mov $-1, %rax
    0xc3,
};

class Island {
public:
    explicit Island(View function = std::as_bytes(std::span(kFunction))) {
        auto file = island_file();
        REQUIRE(file);
        auto map = [](uint64_t at, size_t bytes, int prot, int flags, int fd) {
            void* p = mmap(reinterpret_cast<void*>(at), bytes, prot, flags | MAP_FIXED_NOREPLACE, fd, 0);
            REQUIRE(p == reinterpret_cast<void*>(at));
        };
        map(OMX_ISLAND_CODE, OMX_ISLAND_ALL_CODE_BYTES, PROT_READ | PROT_WRITE | PROT_EXEC,
            MAP_PRIVATE, file->get());
        map(OMX_ISLAND_DATA, OMX_ISLAND_DATA_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1);
        map(OMX_ISLAND_NEWS, sizeof(omx_news), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1);
        code_ = static_cast<std::byte*>(
            mmap(nullptr, 4096, PROT_READ | PROT_WRITE | PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
        std::memcpy(code_, function.data(), function.size());
        data().on = 1;
    }
    ~Island() {
        munmap(reinterpret_cast<void*>(OMX_ISLAND_BASE), OMX_ISLAND_BYTES);
        munmap(code_, 4096);
    }
    void rewrite() {
        GuestAddr site(reinterpret_cast<uint64_t>(code_) + kSite);
        View original(code_ + kSite, site_bytes(View(code_ + kSite + 2, OMX_SITE_BYTES - 2)));
        auto stub = site_stub(0, site, original);
        std::memcpy(reinterpret_cast<void*>(stub_address(0).value), stub.data(), stub.size());
        auto door = site_door(0);
        std::memcpy(reinterpret_cast<void*>(door_address(0).value), door.data(), door.size());
        auto jump = site_jump(0, original.size());
        std::memcpy(code_ + kSite, jump.data(), jump.size());
    }
    long call(long nr, auto... args) {
        auto f = reinterpret_cast<long (*)(long, ...)>(code_);
        return f(nr, args...);
    }
    omx_island_data& data() { return *reinterpret_cast<omx_island_data*>(OMX_ISLAND_DATA); }
    omx_news& news() { return *reinterpret_cast<omx_news*>(OMX_ISLAND_NEWS); }

private:
    std::byte* code_;
};

}  // namespace

TEST_CASE("a rewritten site makes its call as before while its island is off") {
    Island island;
    CHECK(island.call(SYS_getppid) == getppid());
    island.rewrite();
    island.data().on = 0;
    CHECK(island.call(SYS_getppid) == getppid());
    CHECK(island.call(SYS_close, -1L) == -1);
}

TEST_CASE("a site that compares eax only is rewritten, too") {
    Island island(std::as_bytes(std::span(kShortFunction)));
    CHECK(island.call(SYS_getppid) == getppid());
    island.rewrite();
    CHECK(island.call(SYS_getpid) == getpid());
    CHECK(island.call(SYS_getpgid, -1L) == -1);
}

TEST_CASE("questions for names on the board are answered on the island, all others as before") {
    Island island;
    island.rewrite();
    NameBoard board(&island.news());
    board.put("/home/none", ENOENT);
    board.put("/dev/null/none", ENOTDIR);
    board.put("/home/there", 0);
    char room[64];
    struct stat facts;
    constexpr int64_t made = 1;                                                    // by the kernel
    auto ask = [&](long nr, auto... args) {
        island.data().result = made;
        auto seen = island.call(nr, args...);
        if (island.data().result != made) CHECK((seen < 0) == (island.data().result < 0));
        return island.data().result;
    };
    CHECK(ask(SYS_readlink, "/home/none", room, 64L) == -ENOENT);
    CHECK(ask(SYS_readlink, "/home/there", room, 64L) == -EINVAL);
    CHECK(ask(SYS_readlink, "/dev/null/none", room, 64L) == -ENOTDIR);
    CHECK(ask(SYS_access, "/home/there", 0L, 0L) == 0);
    CHECK(ask(SYS_access, "/home/none", 4L, 0L) == -ENOENT);
    CHECK(ask(SYS_stat, "/home/none", &facts, 0L) == -ENOENT);
    CHECK(ask(SYS_openat, 12345L, "/home/none", 0L) == -ENOENT);
    CHECK(island.data().looked_up[OMX_LOOK_READLINK] == 3);
    CHECK(island.data().looked_up[OMX_LOOK_OPEN] == 1);

    CHECK(ask(SYS_readlink, "/home/there", room, 0L) == made);                      // the kernel looks at that first
    CHECK(ask(SYS_access, "/home/there", 4L, 0L) == made);                          // may it be read?
    CHECK(ask(SYS_access, "/home/none", 8L, 0L) == made);
    CHECK(ask(SYS_stat, "/home/there", &facts, 0L) == made);
    CHECK(ask(SYS_open, "/home/none/", long{O_CREAT}, 0L) == made);
    CHECK(ask(SYS_readlink, "/home/non", room, 64L) == made);
    CHECK(ask(SYS_readlink, "home/none", room, 64L) == made);
    CHECK(ask(SYS_readlink, (std::string(1000, '/') + "home/none").c_str(), room, 64L) == made);
    CHECK(island.call(SYS_getppid) == getppid());

    struct stat told{};
    told.st_ino = 7, told.st_size = 12;
    board.put("/home/old", 0, &told);
    CHECK(ask(SYS_lstat, "/home/old", &facts, 0L) == 0);
    CHECK(std::memcmp(&facts, &told, sizeof told) == 0);
    board.take_back({"/home", false, {{.name = "old", .kind = NameKind::directory, .facts = told}}});
    CHECK(ask(SYS_lstat, "/home/old", &facts, 0L) == made);

    board.clear();
    CHECK(ask(SYS_readlink, "/home/there", room, 64L) == made);
}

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

TEST_CASE("only glibc's shape of a call is rewritten, and nothing that is jumped into") {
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
        put(50, {0xeb, 54});
        CHECK(can_be_rewritten(View(code), start, site) == 0);
    }
    SUBCASE("jumps to the site itself are welcome") {
        put(50, {0xeb, 48});
        CHECK(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("a short jump behind the system call") {
        put(50, {0x74, 50});
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("a near jump from behind") {
        put(200, {0xe9, 0x9d, 0xff, 0xff, 0xff});      // 205 - 99 = 106
        CHECK_FALSE(can_be_rewritten(View(code), start, site));
    }
    SUBCASE("a conditional near jump") {
        put(10, {0x0f, 0x84, 86, 0, 0, 0});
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

TEST_CASE("where a guest is stopped decides what becomes of its call") {
    omx_island_entries e{};
    std::memcpy(&e, island_code().data(), sizeof e);
    omx_island_data data{};
    data.site = 3;
    data.saved_rsp = 0x7000;
    auto at = [](uint64_t rip) { user_regs_struct r{}; r.rip = rip; r.orig_rax = ~uint64_t{0}; return r; };
    uint64_t stub = stub_address(3).value;

    for (uint64_t rip : {stub, stub + OMX_STUB_SAVED + 5, e.common + 1, e.framed + 8, stub + OMX_STUB_CALLED, stub + OMX_STUB_CALL})
        CHECK(is_in_island_call(at(rip)));
    CHECK_FALSE(is_in_island_call(at(0x401000)));
    CHECK_FALSE(is_in_island_call(at(stub + OMX_STUB_DONE)));

    SUBCASE("before its call it has every register that it had") {
        omx_island_frame f{.rax = 1, .r9 = 2, .r8 = 3, .r10 = 4, .rdx = 5, .rsi = 6, .rdi = 7, .r15 = 8, .r14 = 9,
                         .r13 = 10, .r12 = 11, .rbp = 12, .rbx = 13};
        auto r = before_call(at(e.framed + 3), data, &f, 0x1234);
        CHECK(r.rip == 0x1234);
        CHECK(r.rsp == 0x7000);
        CHECK(r.rax == 1);
        CHECK(r.rbx == 13);
        CHECK(r.rdi == 7);
    }
    SUBCASE("a stub that has not begun has not touched the stack pointer") {
        auto r = at(stub + 8);
        r.rsp = 0x9000, r.rax = 5;
        auto to = before_call(r, data, nullptr, 0x1234);
        CHECK(to.rsp == 0x9000);
        CHECK(to.rax == 5);
    }
}
