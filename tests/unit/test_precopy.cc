// Memory that travels while it is written to: this process's own, to a copy that stands for the other side.
#include "loader/image/image_check.h"
#include "loader/pages/precopy.h"
#include "loader/pages/arriving_rooms.h"
#include "loader/procfs/maps.h"
#include <cstring>
#include <doctest/doctest.h>
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

using namespace omx;

namespace {

constexpr size_t kPages = 4096, kBytes = kPages * kPage;
const HomePid self(getpid());

struct Memory {
    char* at = static_cast<char*>(mmap(nullptr, kBytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
    AddressRange range{reinterpret_cast<uint64_t>(at), reinterpret_cast<uint64_t>(at) + kBytes};
    Memory() { for (size_t i = 0; i < kPages; i++) page(i) = 'a'; }
    ~Memory() { munmap(at, kBytes); }
    char& page(size_t i) { return at[i * kPage + 5]; }
};

// The other side of the link, with a room for that memory.
struct Copy {
    std::unique_ptr<Loop> loop = std::move(*Loop::make(LoopKind::epoll));
    std::unique_ptr<Link> out, in;
    AddressRange room;
    std::vector<char> bytes = std::vector<char>(kBytes);

    explicit Copy(AddressRange of) : room(of) {
        int ends[2];
        REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0);
        out = std::make_unique<Link>(plain_channel(UniqueFd(ends[0])), *loop);
        in = std::make_unique<Link>(plain_channel(UniqueFd(ends[1])), *loop);
    }
    void put(uint64_t address, View data) { std::memcpy(&bytes[address - room.start], data.data(), data.size()); }
    void take_what_has_come() {
        for (auto frame = in->receive(); frame && *frame; frame = in->receive()) {
            REQUIRE((*frame)->type == FrameType::pages_ahead);
            auto pages = decode<PagesFrame>((*frame)->body);
            REQUIRE(pages);
            if (!pages->data.empty()) put(pages->address, pages->data);
        }
    }
    // `change` is called now and then.
    void take_ahead(Precopy& precopy, auto change) {
        for (; precopy.is_busy(); change()) {
            precopy.send_some(*out);
            REQUIRE(loop->run_once(0));
            take_what_has_come();
        }
    }
    void keep_only(const std::vector<AddressRange>& in_place) {
        uint64_t at = room.start;
        auto clear = [&](uint64_t end) { std::memset(bytes.data() + (at - room.start), 0, end - at); };
        for (auto [start, end] : in_place) clear(start), at = end;
        clear(room.end);
    }
};

Precopy announced(AddressRange room) { return {self, {{room, false}}, new_digest_seed()}; }

// By digests, too, where the kernel can't watch.
Precopy begun(Precopy precopy, bool watched) {
    precopy.begin_rounds(UniqueFd(watched ? static_cast<int>(syscall(SYS_userfaultfd, O_CLOEXEC | UFFD_USER_MODE_ONLY)) : -1));
    return precopy;
}

Precopy precopy_of(const Memory& m, bool watched) { return begun(announced(m.range), watched); }

std::vector<AddressRange> watched_mappings() {
    std::vector<AddressRange> watched;
    auto maps = read_smaps(*ProcDir::open(self));
    REQUIRE(maps);
    for (auto& e : *maps)
        if (e.traits & trait::watched) watched.push_back({e.start, e.end});
    return watched;
}

// Gives how many bytes have travelled. The copy is whole afterwards.
size_t take_pages(const Memory& memory, const std::vector<PageRange>& own, Copy& copy) {
    auto rest = PageSource::open(HomeTid(self.value), own);
    REQUIRE(rest);
    size_t bytes = 0;
    for (auto run = rest->next(kBytes); run && *run; run = rest->next(kBytes))
        if (auto& [address, pages] = **run; !pages.empty()) copy.put(address, pages), bytes += pages.size();
    CHECK(std::memcmp(copy.bytes.data(), memory.at, kBytes) == 0);
    return bytes;
}

// As when it stands still.
size_t take_rest(const Memory& memory, const Precopy& precopy, Copy& copy, uint32_t traits = 0) {
    std::vector<PageRange> own;
    std::vector<Region> regions;
    for (auto& e : maps_of(HomeTid(self.value)))
        if (e.start < memory.range.end && memory.range.start < e.end) {
            own.push_back({std::max(e.start, memory.range.start), std::min(e.end, memory.range.end)});
            regions.push_back({.start = own.back().start, .end = own.back().end, .traits = traits});
        }
    copy.keep_only(precopy.settle(own, watched_mappings(), regions));
    return take_pages(memory, own, copy);
}

// The other side has all of it as it is now, but for so many pages at both ends, and says so.
Precopy holding(const Memory& memory, Copy& copy, size_t margin = 0) {
    auto precopy = announced(memory.range);
    auto seed = precopy.announcement().seed;
    View all = std::as_bytes(std::span(memory.at, kBytes)).subspan(margin * kPage, kBytes - 2 * margin * kPage);
    copy.put(memory.range.start + margin * kPage, all);
    precopy.on_held({self, seed, memory.range.start + margin * kPage, PageDigests(seed).digests_of(all)});
    return precopy;
}

}  // namespace

TEST_CASE("the other side ends with the same memory, whatever was written and given back on the way") {
    Memory memory;
    bool watched = false;
    SUBCASE("the kernel tells what has been written") { watched = true; }
    SUBCASE("digests do") {}
    auto precopy = precopy_of(memory, watched);
    Copy copy(memory.range);
    size_t step = 0;
    copy.take_ahead(precopy, [&] {
        step++;
        memory.page(step * 7 % kPages) = static_cast<char>('b' + step % 20);
        madvise(memory.at + step * 13 % kPages * kPage, kPage, MADV_DONTNEED);
    });
    CHECK(precopy.sent_bytes() >= kBytes - step * kPage);
    memory.page(9) = 'z';
    std::memset(memory.at + 100 * kPage, 0, 20 * kPage);
    madvise(memory.at + 1000 * kPage, 500 * kPage, MADV_DONTNEED);
    constexpr int anew = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED;
    mmap(memory.at + 2000 * kPage, 10 * kPage, PROT_READ | PROT_WRITE, anew, -1, 0);
    memory.page(2003) = 'n';
    CHECK(take_rest(memory, precopy, copy) < kBytes / 2);
}

TEST_CASE("by digests only those pages travel again whose bytes have changed") {
    Memory memory;
    auto precopy = precopy_of(memory, false);
    Copy copy(memory.range);
    copy.take_ahead(precopy, [] {});
    CHECK(precopy.sent_bytes() == kBytes);
    memory.page(0) = memory.page(2) = memory.page(3) = memory.page(kPages - 1) = 'b';
    memory.page(7) = 0;
    memory.page(1000) = 'a';
    SUBCASE("in a mapping like its room") { CHECK(take_rest(memory, precopy, copy) == 5 * kPage); }
    SUBCASE("in one of another kind all do") { CHECK(take_rest(memory, precopy, copy, trait::no_reserve) >= kBytes - kPage); }
}

TEST_CASE("the kernel isn't trusted to tell what has been written if a file is open that is read past the page tables") {
    Memory memory;
    Copy copy(memory.range);
    UniqueFd direct;
    auto open_it = [&] { direct.reset(open("/proc/self/exe", O_RDONLY | O_DIRECT | O_CLOEXEC)); };
    open_it();
    if (!direct) { MESSAGE("skipped: this file system knows no O_DIRECT"); return; }
    SUBCASE("from the beginning: digests do") {
        auto precopy = precopy_of(memory, true);
        CHECK(watched_mappings().empty());
        copy.take_ahead(precopy, [] {});
        CHECK(take_rest(memory, precopy, copy) == 0);
    }
    SUBCASE("later: all of it is sent again") {
        direct.reset();
        auto precopy = precopy_of(memory, true);
        open_it();
        copy.take_ahead(precopy, [] {});
        CHECK(take_rest(memory, precopy, copy) == (watched_mappings().empty() ? 0 : kBytes));
    }
}

TEST_CASE("of what the other side holds only that travels which has changed since") {
    Memory memory;
    Copy copy(memory.range);
    auto precopy = holding(memory, copy);
    memory.page(0) = memory.page(77) = 'b';
    memory.page(78) = 0;
    madvise(memory.at + 500 * kPage, 2 * kPage, MADV_DONTNEED);
    madvise(memory.at + 1000 * kPage, 500 * kPage, MADV_DONTNEED);
    SUBCASE("ahead of it, where the kernel tells what is written meanwhile") { precopy = begun(std::move(precopy), true); }
    SUBCASE("… or digests do") { precopy = begun(std::move(precopy), false); }
    SUBCASE("while it stands still") { precopy.skip_rounds(); }
    copy.take_ahead(precopy, [] {});
    memory.page(3000) = 'c';
    CHECK(precopy.sent_bytes() + take_rest(memory, precopy, copy) == 6 * kPage);
}

TEST_CASE("… also of who stands still at once") {
    Memory memory;
    Copy copy(memory.range);
    auto other = holding(memory, copy, 15);
    memory.page(77) = 'b';
    madvise(memory.at + 500 * kPage, 2 * kPage, MADV_DONTNEED);
    std::vector<PageRange> own{{memory.range.start, memory.range.end}};
    other.compare_held(own);
    CHECK(take_pages(memory, own, copy) == (2 * 15 + 3) * kPage);
}

TEST_CASE("what is said to be held is ignored if it is of another journey, or outside of the rooms") {
    auto other = announced({kPage, 3 * kPage});
    HeldFrame held{.pid = self, .seed = other.announcement().seed, .address = kPage, .digests = {{1, 2}, {3, 4}}};
    SUBCASE("another seed") { held.seed[3] ^= 1; }
    SUBCASE("a page too many") { held.digests.emplace_back(); }
    SUBCASE("around the end of all addresses") { held.address = -kPage; }
    other.on_held(held);
    CHECK(!other.has_held_pages());
}

TEST_CASE("pages that have been written again before their turn don't go ahead") {
    Memory memory;
    auto precopy = precopy_of(memory, true);
    if (watched_mappings().empty()) { MESSAGE("skipped: this kernel doesn't tell what is written"); return; }
    Copy copy(memory.range);
    copy.take_ahead(precopy, [&] { for (size_t i = 0; i < kPages; i++) memory.page(i)++; });
    CHECK(precopy.sent_bytes() < kBytes / 3);
    CHECK(take_rest(memory, precopy, copy) == kBytes);
}

TEST_CASE("by stop-and-copy nothing goes ahead") {
    Memory memory;
    madvise(memory.at, 10 * kPage, MADV_DONTNEED);
    auto precopy = announced(memory.range);
    precopy.skip_rounds();
    Copy copy(memory.range);
    copy.take_ahead(precopy, [] {});
    CHECK(precopy.sent_bytes() == 0);
    CHECK(take_rest(memory, precopy, copy) == kBytes - 10 * kPage);
}

TEST_CASE("staged rooms are ready, and the source is answered, only when it has the digests of their pages") {
    Memory memory;
    Copy copy(memory.range);
    copy.put(memory.range.start, std::as_bytes(std::span(memory.at, kBytes)));
    auto precopy = announced(memory.range);
    std::vector<bool> answers;
    ArrivingRooms rooms(precopy.announcement(), false, [&](bool are_ready) { answers.push_back(are_ready); });
    CHECK(rooms.map({{memory.range.start, memory.range.end, memory.range.start}}).empty());
    rooms.offer(HomeTid(self.value));
    CHECK((answers.empty() && !rooms.are_ready_for()));
    while (rooms.send_digests(*copy.out) || copy.out->queued_bytes()) {
        REQUIRE(copy.loop->run_once(0));
        for (auto frame = copy.in->receive(); frame && *frame; frame = copy.in->receive()) precopy.on_held(decode<HeldFrame>((*frame)->body).value());
    }
    for (auto frame = copy.in->receive(); frame && *frame; frame = copy.in->receive()) precopy.on_held(decode<HeldFrame>((*frame)->body).value());
    rooms.stop_preparing();
    CHECK(rooms.are_ready_for({&memory.range, 1}));
    rooms.refuse();
    CHECK(answers == std::vector{true});
    memory.page(7) = 'b';
    precopy.skip_rounds();
    CHECK(take_rest(memory, precopy, copy) == kPage);
}

TEST_CASE("the words of the page map tell of the same pages as its scan") {
    Memory memory;
    for (size_t i : {0u, 5u, 6u, 4000u}) madvise(memory.at + i * kPage, kPage, MADV_DONTNEED);
    PageMap map(HomeTid(self.value));
    for (bool may_scan : {true, false}) {
        std::vector<uint64_t> bounds;
        auto pages = may_scan ? map.existing({memory.range}) : map.select({memory.range}, is_own_page);
        for (auto [start, end] : pages.value())
            for (auto at : {start, end}) bounds.push_back((at - memory.range.start) / kPage);
        CHECK(bounds == std::vector<uint64_t>{1, 5, 7, 4000, 4001, kPages});
    }
}

TEST_CASE("a mapping that has outgrown its room is tracked as a whole") {
    Memory memory;
    auto precopy = begun(announced({memory.range.start, memory.range.end - kBytes / 2}), true);
    auto holds_all = [&](const auto& each) { return each.start <= memory.range.start && each.end >= memory.range.end; };
    CHECK(std::ranges::any_of(maps_of(HomeTid(self.value)), holds_all));
}

TEST_CASE("pages that vanish while they are read are skipped only on request") {
    for (bool skips : {false, true}) {
        Memory memory;
        auto source = PageSource::open(HomeTid(self.value), {{memory.range.start, memory.range.start + 8 * kPage}});
        REQUIRE(source);
        if (skips) source->skip_vanished_pages();
        auto run = source->next(kPage);
        REQUIRE(munmap(memory.at + 4 * kPage, kPage) == 0);
        size_t bytes = 0;
        for (; run && *run; run = source->next(kPage)) bytes += (*run)->bytes.size();
        CHECK(run.has_value() == skips);
        CHECK(bytes == (skips ? 7 : 4) * kPage);
    }
}
