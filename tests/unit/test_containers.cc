#include <doctest/doctest.h>

#include "protocol/metadata/container_paths.h"
#include "protocol/metadata/name_tree.h"
#include "supervisor/files/containers/id_map.h"
#include "supervisor/process/open_files/container_procfs.h"

using namespace omx;

TEST_CASE("a lookup in a container's tree never leaves it") {
    const auto root = container_root_numbered(7);
    NameTree tree;
    tree.tell({"/", true, {{"outside", NameKind::file}}});
    CHECK(tree.find(root + "/inside", "", true).unknown == root);
    tree.tell({"/", false, {{root.substr(1), NameKind::directory}}});
    tree.tell({root, true, {{"inside", NameKind::file}, {"link", NameKind::link, "/inside"}}});
    CHECK(tree.find(root + "/link", "", true).path == root + "/inside");
    CHECK(tree.find("../../inside", root, true).path == root + "/inside");
    CHECK(tree.find(root + "/../outside", "", true).kind == NameKind::nothing);
    CHECK(tree.find("/inside", "", true).kind == NameKind::nothing);
}

TEST_CASE("a location tells its root even without a directory") {
    const auto root = container_root_numbered(12);
    for (const ToldLocation& told : {ToldLocation{}, {"", "/"}, {root, ""}, {root, root}, {root, root + "/usr"}}) {
        auto heard = ToldLocation::decode(told.encode());
        CHECK(heard.root == told.root);
        CHECK(heard.directory == told.directory);
    }
    CHECK(inner_path_of(root) == "/");
    CHECK(inner_path_of(root + "/usr") == "/usr");
}

TEST_CASE("an id map translates its ranges and nothing else") {
    const IdMap map("   0  1000  1\n   1 100000 65536\n", 65534);
    CHECK(map.inside(1000) == 0);
    CHECK(map.inside(165535) == 65536);
    CHECK(map.inside(165536) == 65534);
    CHECK(map.inside(0) == 65534);
    CHECK(IdMap().inside(1000) == 1000);
}

TEST_CASE("a text of proc gets the ids of its reader and keeps its figures") {
    CHECK(with_ids_of("2 (a) b) S 1 0 0 0 -1 64 5", ProcFile::stat, "812 (a) b) R 811 800 700 0 -1 64 99") ==
          "2 (a) b) R 1 0 0 0 -1 64 99");
    CHECK(with_ids_of("Name:\ta\nPid:\t2\nNSpid:\t2\nVmRSS:\t5\n", ProcFile::status,
                      "Name:\ta\nPid:\t812\nNSpid:\t812\t2\nVmRSS:\t99\n") ==
          "Name:\ta\nPid:\t2\nNSpid:\t2\nVmRSS:\t99\n");
    CHECK(with_ids_of("", ProcFile::stat, "812 (a) R 811") == "812 (a) R 811");
}

TEST_CASE("an expect frame carries an inner pid with or without a family") {
    for (uint64_t lineage : {0, 5}) {
        ExpectFrame sent{.pid = HomePid(812), .family = {lineage}, .inner = {4026532000, 2}};
        auto heard = decode<ExpectFrame>(to_bytes(sent));
        REQUIRE(heard);
        CHECK(heard->inner == sent.inner);
        CHECK(heard->family.lineage == lineage);
        sent.inner.pid = 0;
        CHECK_FALSE(decode<ExpectFrame>(to_bytes(sent)));
    }
}
