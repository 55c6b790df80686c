// The node's parts of the file cache that need no guest.
#include <doctest/doctest.h>

#include "remote/files/contents/small_files.h"
#include "remote/process/state/descriptor_table.h"
#include "remote/process/state/mask_changes.h"

using namespace omx;

namespace {

Descriptor confined() {
    auto file = std::make_shared<OpenFile>();
    file->is_confined = true;
    file->offset = 0;
    return {.file = file};
}

DescriptorTable with_standard_descriptors() {
    DescriptorTable table;
    table.reconcile({{0, confined()}, {1, confined()}, {2, confined()}}, 16);
    return table;
}

FileKey key_of_size(uint64_t inode, uint64_t bytes) { return {.inode = inode, .bytes = bytes, .cacheable = true}; }

void store(SmallFiles& files, const std::string& owner, const FileKey& key) {
    FileBatch batch;
    batch.add(key, Bytes(key.bytes));
    files.store(owner, FileBatch::from_file(batch.to_file().get()));
}

bool has(SmallFiles& files, const std::string& owner, const FileKey& key) {
    FileBatch wanted;
    wanted.add(key, {});
    return files.find(owner, wanted).bytes() > key.bytes;
}

}  // namespace

TEST_CASE("descriptor table: the next number is known below the limit, and not while home may choose one") {
    auto table = with_standard_descriptors();
    CHECK(table.lowest_free() == 3);
    CHECK(table.lowest_free(10) == 10);
    CHECK_FALSE(table.lowest_free(16));
    auto ticket = table.suspend();
    table.seal(ticket);
    CHECK_FALSE(table.lowest_free());
    SUBCASE("the reply restores it") {
        CHECK(table.resume(ticket));
        CHECK(table.lowest_free(10) == 10);
    }
    SUBCASE("after another change, only a later open tells") {
        table.close(1);
        CHECK_FALSE(table.resume(ticket));
        table.put(1, {});
        table.note_lowest(5);
        table.put(5, {});
        table.close(4);
        CHECK(table.lowest_free() == 4);
        CHECK_FALSE(table.lowest_free(6));
    }
}

TEST_CASE(
    "descriptor table: an open file is shared by a fork, kept by an exec, and escapes when one table forgets it") {
    auto parent = with_standard_descriptors();
    CHECK(parent.is_sole(0));
    auto child = parent;
    CHECK_FALSE(parent.is_sole(0));
    child.reconcile({{0, confined()}}, 16);
    CHECK(child.file(0) == parent.file(0));
    CHECK(parent.is_sole(1));
    child.forget_all();
    CHECK_FALSE(parent.is_sole(0));
    CHECK_FALSE(parent.file(0)->offset);
    CHECK(parent.file(1)->offset == 0);
}

TEST_CASE("mask changes: only signals that are known not to be pending are unblocked without home") {
    MaskChanges changes;
    CHECK_FALSE(changes.change(1, 0, false, 0));
    CHECK(changes.change(1, 3, false, 0));
    CHECK(changes.is_unconfirmed());
    CHECK_FALSE(changes.change(3, 0, true, 0));
    CHECK(changes.change(3, 1, true, 0));
    CHECK(changes.has_unblocked());
    // Home may never have unblocked it.
    CHECK(changes.change(1, 3, false, 1));
    CHECK_FALSE(changes.change(3, 1, true, 1));
    changes.on_reply();
    changes.on_report({2});
    CHECK(changes.change(3, 0, true, 2));
}

TEST_CASE("small files: each owner finds its own, and the user with the greatest share gives way") {
    SmallFiles files(100'000);
    store(files, "1@home", key_of_size(1, 1000));
    CHECK(has(files, "1@home", key_of_size(1, 1000)));
    CHECK_FALSE(has(files, "2@home", key_of_size(1, 1000)));
    CHECK_FALSE(has(files, "1@other", key_of_size(1, 1000)));
    for (uint64_t inode = 0; inode < 100; inode++) store(files, "2@home", key_of_size(inode, 10'000));
    CHECK(files.bytes_held() <= 100'000);
    CHECK(has(files, "1@home", key_of_size(1, 1000)));
    CHECK(has(files, "2@home", key_of_size(99, 10'000)));
    CHECK_FALSE(has(files, "2@home", key_of_size(0, 10'000)));
}

TEST_CASE("small files: a batch is taken only from memory, and a content only at its key's size") {
    std::array<int, 2> ends{};
    REQUIRE(pipe(ends.data()) == 0);
    UniqueFd reader(ends[0]), writer(ends[1]);
    CHECK(FileBatch::from_file(reader.get()).bytes() == 0);
    SmallFiles files(100'000);
    FileBatch batch;
    batch.add(key_of_size(1, 10), Bytes(9));
    files.store("1@home", batch);
    CHECK(files.bytes_held() == 0);
}
