// The node's parts of the file cache that need no guest.
#include <doctest/doctest.h>

#include "remote/process/state/descriptor_table.h"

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
