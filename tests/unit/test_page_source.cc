// Which pages of a process travel, read out of a child of ours.
#include "loader/image/image_check.h"
#include "loader/pages/page_source.h"
#include <csignal>
#include <cstring>
#include <doctest/doctest.h>
#include <map>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

using namespace omx;

namespace {

// Some of whose pages it has written to: `mine` itself, `inherited` by its parent.
struct Child {
    char* memory = static_cast<char*>(mmap(nullptr, 64 * kPage, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
    pid_t pid;
    Child(std::initializer_list<int> mine, std::initializer_list<int> inherited) {
        int ready[2];
        REQUIRE(pipe(ready) == 0);
        for (int page : inherited) memory[static_cast<size_t>(page) * kPage] = 'p';
        pid = fork();
        if (pid == 0) {
            for (int page : mine) memory[static_cast<size_t>(page) * kPage + 7] = 'c';
            [[maybe_unused]] volatile char read_only = memory[40 * kPage];      // the kernel's page of zeroes
            (void)!write(ready[1], "", 1);
            for (;;) pause();
        }
        char byte;
        REQUIRE(read(ready[0], &byte, 1) == 1);
        close(ready[0]), close(ready[1]);
    }
    ~Child() {
        kill(pid, SIGKILL);
        waitpid(pid, nullptr, 0);
        munmap(memory, 64 * kPage);
    }
    uint64_t at(size_t page) const { return reinterpret_cast<uint64_t>(memory) + page * kPage; }

    // Page number to what is at its seventh byte.
    std::map<uint64_t, char> sent(std::vector<PageRange> ranges, size_t most_bytes) const {
        auto source = PageSource::open(HomeTid(pid), std::move(ranges));
        REQUIRE(source);
        std::map<uint64_t, char> pages;
        for (auto run = source->next(most_bytes); run && *run; run = source->next(most_bytes)) {
            CHECK((*run)->bytes.size() <= most_bytes);
            for (size_t i = 0; i < (*run)->bytes.size(); i += kPage)
                pages[((*run)->address + i - at(0)) / kPage] = static_cast<char>((*run)->bytes[i + 7]);
        }
        return pages;
    }
};

}  // namespace

TEST_CASE("pages that were written to travel, whoever did it, and no others") {
    Child child({3, 4, 5, 20, 63}, {10, 20});
    std::map<uint64_t, char> all{{3, 'c'}, {4, 'c'}, {5, 'c'}, {10, 0}, {20, 'c'}, {63, 'c'}};
    CHECK(child.sent({{child.at(0), child.at(64)}}, 1 << 20) == all);
    CHECK(child.sent({{child.at(0), child.at(64)}}, kPage) == all);
    // Ranges that lie side by side are looked through as one.
    CHECK(child.sent({{child.at(0), child.at(4)}, {child.at(4), child.at(64)}}, 1 << 20) == all);
    CHECK(child.sent({{child.at(4), child.at(11)}, {child.at(63), child.at(64)}}, 1 << 20) ==
          std::map<uint64_t, char>{{4, 'c'}, {5, 'c'}, {10, 0}, {63, 'c'}});
}

TEST_CASE("of a range that travels as a whole only the zeroes at its ends are left out") {
    Child child({3, 9}, {});
    auto pages = child.sent({{child.at(0), child.at(16), true}}, 1 << 20);
    CHECK(pages.size() == 7);
    CHECK(pages.begin()->first == 3);
    CHECK(pages.rbegin()->first == 9);
}

TEST_CASE("a final check that fails takes the place of the end of the pages") {
    Child child({3}, {});
    auto source = PageSource::open(HomeTid(child.pid), {{child.at(0), child.at(64)}});
    REQUIRE(source);
    source->check_at_end([]() -> Status { return fail("it has died"); });
    auto page = source->next(kPage);
    REQUIRE(page);
    CHECK(page->has_value());
    auto end = source->next(kPage);
    REQUIRE_FALSE(end);
    CHECK(end.error().what == "it has died");
}
