#include "protocol/base/dirents.h"
#include "protocol/metadata/file_ahead.h"
#include "remote/base/free_numbers.h"
#include <dirent.h>
#include <doctest/doctest.h>

using namespace omx;

TEST_CASE("what home says ahead of a file is the same after its way") {
    FileAhead ahead;
    ahead.facts.st_size = 5, ahead.facts.st_mode = S_IFREG | 0644;
    auto opened = FileAhead::decode(View(encode_frame(ahead)));
    REQUIRE(opened);
    CHECK(opened->facts.st_size == 5);
    CHECK(opened->facts.st_mode == (S_IFREG | 0644));
    CHECK_FALSE(opened->lib);

    Bytes beginning(3, std::byte{7});
    ahead.lib = {{.handle = 9, .bytes = 3}, true}, ahead.beginning = View(beginning), ahead.plain = true, ahead.flags = 0x8000;
    ahead.path = "/usr/lib/one.so";
    Bytes body = encode_frame(ahead);
    auto read = FileAhead::decode(View(body));
    REQUIRE(read);
    REQUIRE(read->lib);
    CHECK(read->lib->file.handle == 9);
    CHECK(read->lib->executable);
    CHECK(read->beginning.size() == 3);
    CHECK(read->plain);
    CHECK(read->flags == 0x8000);
    CHECK(read->path == "/usr/lib/one.so");
}

TEST_CASE("a beginning that is longer than its file is refused") {
    Bytes beginning(3);
    FileAhead ahead;
    ahead.facts.st_size = 2, ahead.beginning = View(beginning);
    CHECK_FALSE(FileAhead::decode(View(encode_frame(ahead))));
    CHECK_FALSE(FileAhead::decode(View()));
}

namespace {
// As getdents64 gives them.
void add_entry(Bytes& list, std::string_view name, uint64_t next) {
    struct { uint64_t inode, next; uint16_t bytes; uint8_t type; } head{1, next, 32, DT_REG};
    auto at = list.size();
    list.resize(at + head.bytes);
    std::memcpy(list.data() + at, &head, 19);
    std::memcpy(list.data() + at + 19, name.data(), name.size());
}
}  // namespace

TEST_CASE("a directory has as many names as its list") {
    Bytes list;
    add_entry(list, "one", 7), add_entry(list, "two", 9);
    FileAhead ahead;
    ahead.facts.st_mode = S_IFDIR | 0755, ahead.beginning = View(list);
    Bytes body = encode_frame(ahead);
    auto told = FileAhead::decode(View(body));
    REQUIRE(told);
    CHECK(told->is_whole());
    auto second = entry_at(told->beginning, entry_at(told->beginning, 0).bytes);
    CHECK(second.name == "two");
    CHECK(second.next == 9);
    CHECK(entry_at(told->beginning, list.size()).bytes == 0);
    // One that ends in the middle of a name is none.
    ahead.beginning = View(list).first(list.size() - 1);
    CHECK_FALSE(FileAhead::decode(View(encode_frame(ahead))));
}

TEST_CASE("what home has said holds only for an open that gives the same") {
    constexpr int large_file = 0100000, as_opendir = O_DIRECTORY | O_NONBLOCK;
    FileAhead file{.flags = large_file, .beginning = {}, .lib = {}, .path = {}}, directory = file;
    directory.facts.st_mode = S_IFDIR, directory.flags |= as_opendir;
    CHECK(file.holds_for(O_RDONLY | O_CLOEXEC));
    CHECK_FALSE(file.holds_for(O_RDWR));
    CHECK_FALSE(file.holds_for(as_opendir));
    CHECK(directory.holds_for(as_opendir | O_CLOEXEC));
    CHECK_FALSE(directory.holds_for(O_RDONLY));
}

TEST_CASE("the next descriptor is known to who has closed one that an open has given him, or a lower one") {
    FreeNumbers numbers;
    numbers.closed(0);
    CHECK_FALSE(numbers.lowest());
    numbers.opened(5), numbers.closed(9);
    CHECK_FALSE(numbers.lowest());
    numbers.closed(5), numbers.closed(3);
    CHECK(numbers.lowest() == 3);
    numbers.opened(3);
    CHECK(numbers.lowest() == 5);
    SUBCASE("not while home is asked") {
        numbers.ask();
        CHECK_FALSE(numbers.lowest());
        numbers.answered();
        CHECK(numbers.lowest() == 5);
    }
    SUBCASE("nor behind an answer that was never seen") {
        numbers.ask(), numbers.ask(), numbers.answered();
        CHECK_FALSE(numbers.lowest());
    }
}
