// Names of home's files that a node answers itself: what both ends remember, and how home sees that they change.
#include "supervisor/files/cache/known_names.h"
#include "supervisor/process/open_files/file_writers.h"
#include <cstring>
#include <doctest/doctest.h>
#include <fcntl.h>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

using namespace omx;

namespace {
// A node's end: it hears what home has to say ahead of whatever else would be sent.
struct Node {
    PinnedFiles pins{64};
    Inotify inotify{Inotify::Purpose::cache};
    KnownNames home;
    NameTree tree;
    bool moved = false;
    uint64_t moves = 0;
    explicit Node(std::function<MountTable()> mounts = MountTable::of_this_process) : home(pins, inotify, std::move(mounts)) {}
    void hear() {
        home.look();
        Bytes body;
        Writer w(body);
        auto told_now = home.take_news();
        if (!told_now) return;
        codec::put(w, *told_now);
        auto news = decode<NamesFrame>(View(body));
        REQUIRE(news);
        if (news->afresh) tree.clear();
        for (auto& told : news->told) tree.tell(told);
        moved |= std::exchange(moves, news->moves) != news->moves;
        CHECK(pins.release(news->retired));
    }
    // What the guest hears: from the tree if it knows, else home is asked, which tells of it.
    NameTree::Found find(const std::string& path, bool follows = true, NameQuestion::Wants wants = {}) {
        hear();
        auto found = tree.find(path, "", follows);
        if (found.kind != NameKind::unknown && (wants != NameQuestion::Wants::facts || found.facts)) return found;
        found = home.walk(path, "", follows);
        if (wants == NameQuestion::Wants::facts && found.kind == NameKind::directory) home.tell_directory(found.path, {});
        hear();
        return tree.find(path, "", follows);
    }
    NameKind kind(const std::string& path) { return find(path).kind; }
};

struct Directory {
    std::string path;
    Directory() {
        std::string name = std::filesystem::current_path() / "names-XXXXXX";
        REQUIRE(mkdtemp(name.data()));
        path = std::filesystem::canonical(name);
    }
    ~Directory() { std::filesystem::remove_all(path); }
    std::string operator/(std::string_view name) const { return path + "/" + std::string(name); }
    void make(std::string_view name) const { std::ofstream(*this / name) << "text"; }
    void make_directory(std::string_view name) const { REQUIRE(mkdir((*this / name).c_str(), 0700) == 0); }
};

// Home tells of nothing before somebody has asked for some names.
void ask_a_little(Node& node) {
    for (int i = 0; i < 20; i++) (void)node.find("/none");
}
}  // namespace

TEST_CASE("names: a question is known by its call, and calls that do more, or are refused first, are none") {
    uint64_t here = static_cast<uint64_t>(AT_FDCWD);
    CHECK(NameQuestion::of(SYS_readlink, {1, 2, 100})->wants == NameQuestion::Wants::target);
    CHECK_FALSE(NameQuestion::of(SYS_readlink, {1, 2, 0}));
    CHECK_FALSE(NameQuestion::of(SYS_newfstatat, {here, 7, 2, AT_SYMLINK_NOFOLLOW})->follows);
    CHECK(NameQuestion::of(SYS_newfstatat, {here, 7, 2, 0})->path == 7);
    CHECK(NameQuestion::of(SYS_newfstatat, {3, 1, 2, 0})->directory == 3);
    CHECK_FALSE(NameQuestion::of(SYS_newfstatat, {3, 1, 2, AT_EMPTY_PATH}));
    CHECK_FALSE(NameQuestion::of(SYS_newfstatat, {here, 1, 2, 1 << 20}));
    CHECK(NameQuestion::of(SYS_openat, {here, 1, O_RDONLY | O_DIRECTORY}));
    CHECK_FALSE(NameQuestion::of(SYS_openat, {here, 1, O_RDWR | O_CREAT}));
    CHECK_FALSE(NameQuestion::of(SYS_openat, {here, 1, O_RDWR | O_TMPFILE}));
    CHECK_FALSE(NameQuestion::of(SYS_access, {1, 8}));
    CHECK_FALSE(NameQuestion::of(SYS_unlink, {1}));
}

TEST_CASE("names: a tree is walked as the kernel walks its own") {
    NameTree tree;
    tree.tell({"/", false, {{"usr", NameKind::directory}, {"bin", NameKind::link, "usr/bin"}, {"file", NameKind::file}}});
    tree.tell({"/usr", true, {{"bin", NameKind::directory}, {"up", NameKind::link, "/usr/.."}, {"loop", NameKind::link, "loop"}}});
    tree.tell({"/usr/bin", false, {{"cc", NameKind::file}, {"c++", NameKind::nothing}}});
    auto find = [&](std::string_view path, std::string_view from = "", bool follows = true) { return tree.find(path, from, follows); };
    CHECK(find("/bin/cc").kind == NameKind::file);
    CHECK(find("//usr/./bin/../bin//cc").kind == NameKind::file);
    CHECK(find("/usr/up/bin/c++").kind == NameKind::nothing);
    CHECK(find("/bin", "", false).target == "usr/bin");
    CHECK(find("/bin").kind == NameKind::directory);
    CHECK(find("/usr/lib/x").kind == NameKind::nothing);
    CHECK_FALSE(find("/usr/lib/x").through_file);
    CHECK(find("/file/x").through_file);
    CHECK(find("/file/").through_file);
    CHECK(find("/bin/", "", false).path == "/usr/bin");
    CHECK(find("cc", "/usr/bin").kind == NameKind::file);
    CHECK(find("../lib", "/usr/bin").kind == NameKind::nothing);
    CHECK(find("/etc/passwd").unknown == "/etc");
    CHECK(find("/bin/as").unknown == "/usr/bin/as");
    for (auto hopeless : {"", "cc", "/usr/loop"}) {
        CAPTURE(hopeless);
        CHECK(find(hopeless).kind == NameKind::unknown);
        CHECK(find(hopeless).unknown.empty());
    }
}

TEST_CASE("names: what is taken back in a tree goes with all below it, and its size is kept") {
    NameTree tree;
    tree.tell({"/", false, {{"a", NameKind::directory}}});
    tree.tell({"/a", true, {{"b", NameKind::directory}}});
    tree.tell({"/a/b", false, {{"c", NameKind::file}}});
    CHECK(tree.size() == 3);
    tree.tell({"/a", false, {{"b"}}});
    CHECK(tree.find("/a/b/c", "", true).unknown == "/a/b");
    tree.tell({"/a/b", false, {{"c", NameKind::file}}});         // told before it was taken back
    CHECK(tree.size() == 2);
    tree.tell({"/", false, {{"a"}}});
    CHECK(tree.size() == 0);
    CHECK_FALSE(tree.knows("/a", "b"));
}

TEST_CASE("names: whatever is made, removed, moved or forbidden at home, the node knows it with the next frame") {
    Directory d;
    Node node;
    ask_a_little(node);
    REQUIRE(node.kind(d / "new") == NameKind::nothing);
    REQUIRE(node.kind(d / "below/deep/new") == NameKind::nothing);
    d.make("new");
    CHECK(node.kind(d / "new") == NameKind::file);
    unlink((d / "new").c_str());
    CHECK(node.kind(d / "new") == NameKind::nothing);
    d.make_directory("below");
    d.make_directory("below/deep");
    d.make("below/deep/new");
    CHECK(node.kind(d / "below/deep/new") == NameKind::file);
    REQUIRE(symlink("below/deep", (d / "link").c_str()) == 0);
    CHECK(node.kind(d / "link/new") == NameKind::file);
    CHECK(node.find(d / "link", false).target == "below/deep");
    node.moved = false;
    REQUIRE(rename((d / "below").c_str(), (d / "beyond").c_str()) == 0);
    CHECK(node.kind(d / "link/new") == NameKind::nothing);
    CHECK(node.moved);
    CHECK(node.kind(d / "beyond/deep/new") == NameKind::file);
    d.make_directory("empty");
    node.hear();
    CHECK(node.home.is_watched(d / "empty"));
    node.moved = false;
    REQUIRE(rmdir((d / "empty").c_str()) == 0);
    node.hear();
    CHECK(node.moved);                                                 // whoever was in there is nowhere
    unlink((d / "link").c_str());
    REQUIRE(symlink("beyond", (d / "link").c_str()) == 0);
    CHECK(node.find(d / "link", false).target == "beyond");
    if (geteuid() == 0) return;                                        // who may search all
    REQUIRE(chmod((d / "beyond").c_str(), 0400) == 0);
    CHECK(node.kind(d / "beyond/deep/new") == NameKind::unknown);
    chmod((d / "beyond").c_str(), 0700);
}

TEST_CASE("names: of a directory that is asked for often all names are told, until it changes all the time") {
    Directory d;
    d.make("one"), d.make("two");
    Node node;
    ask_a_little(node);
    (void)node.kind(d / "a"), (void)node.kind(d / "b");
    CHECK(node.tree.find(d / "never asked", "", true).kind == NameKind::nothing);
    CHECK(node.tree.find(d / "two", "", true).kind == NameKind::file);
    for (int i = 0; i < 40; i++) d.make("many" + std::to_string(i));
    node.hear();
    CHECK(node.tree.find(d / "never asked", "", true).kind == NameKind::unknown);
    CHECK(node.kind(d / "many7") == NameKind::file);
    CHECK(node.kind(d / "many70") == NameKind::nothing);
    CHECK(node.tree.find(d / "never asked", "", true).kind == NameKind::unknown);
    d.make("many70");
    CHECK(node.kind(d / "many70") == NameKind::file);
}

TEST_CASE("names: a directory's facts are told while nobody can change them unseen") {
    Directory d;
    d.make_directory("below");
    Node node;
    ask_a_little(node);
    auto told = [&] { return node.find(d / "below", true, NameQuestion::Wants::facts).facts; };
    auto is_so = [&](const struct stat* facts) {
        struct stat now;
        REQUIRE(stat((d / "below").c_str(), &now) == 0);
        return facts && std::memcmp(facts, &now, sizeof now) == 0;
    };
    // The kernel notes no time that is later than its last change before its clock has ticked.
    auto read_it = [&] {
        struct stat now;
        do {
            for (auto& entry : std::filesystem::directory_iterator(d / "below")) (void)entry;
            REQUIRE(stat((d / "below").c_str(), &now) == 0);
        } while (now.st_atim.tv_sec == now.st_ctim.tv_sec && now.st_atim.tv_nsec == now.st_ctim.tv_nsec);
    };
    CHECK(is_so(told()));
    read_it();
    CHECK(is_so(told()));
    d.make("below/new");
    CHECK(is_so(told()));
    read_it();
    CHECK(is_so(told()));
    REQUIRE(chmod((d / "below").c_str(), 0750) == 0);
    CHECK_FALSE(node.tree.find(d / "below", "", true).facts == nullptr);       // not heard yet
    node.hear();
    CHECK_FALSE(node.tree.find(d / "below", "", true).facts);
}

TEST_CASE("names: a file that is watched is taken back by whatever changes it, under any name that it has") {
    Directory d;
    d.make("file");
    REQUIRE(link((d / "file").c_str(), (d / "other").c_str()) == 0);
    Node node;
    ask_a_little(node);
    auto is_told = [&] { return node.hear(), node.tree.find(d / "file", "", true).pin != 0; };
    // Once its ctime is older than a tick of the kernel's clock.
    auto watched = [&] {
        struct stat facts;
        do REQUIRE(stat((d / "file").c_str(), &facts) == 0);
        while (!has_distinct_ctime(facts));
        REQUIRE(node.kind(d / "file") == NameKind::file);
        node.home.tell_file(d / "file", {.pins = true});
        return is_told();
    };
    REQUIRE(watched());
    CHECK(is_told());
    std::ofstream(d / "other", std::ios::app) << "more";
    CHECK_FALSE(is_told());
    REQUIRE(watched());
    REQUIRE(truncate((d / "other").c_str(), 1) == 0);
    CHECK_FALSE(is_told());
    REQUIRE(watched());
    auto mapped = static_cast<char*>(mmap(nullptr, 1, PROT_WRITE, MAP_SHARED, UniqueFd(open((d / "file").c_str(), O_RDWR)).get(), 0));
    REQUIRE(mapped != MAP_FAILED);
    CHECK_FALSE(is_told());
    CHECK_FALSE(watched());
    munmap(mapped, 1);
    REQUIRE(watched());
    REQUIRE(chmod((d / "file").c_str(), 0400) == 0);
    CHECK_FALSE(is_told());
    REQUIRE(watched());
    d.make("new");
    CHECK(is_told());
    REQUIRE(rename((d / "new").c_str(), (d / "file").c_str()) == 0);
    CHECK_FALSE(is_told());
}

TEST_CASE("names: of file systems that others change too nothing is told") {
    Node node;
    ask_a_little(node);
    for (auto path : {"/proc/self/none", "/sys/none"}) CHECK(node.kind(path) == NameKind::unknown);
}

TEST_CASE("names: news that make no sense are refused") {
    auto refused = [](const NamesFrame& news) {
        Bytes body;
        Writer w(body);
        codec::put(w, news);
        return !decode<NamesFrame>(View(body));
    };
    auto of = [](ToldDirectory told) { return NamesFrame{.told = {told}}; };
    CHECK_FALSE(refused(of({"/", true, {{"a", NameKind::link, "b"}, {"c"}}})));
    CHECK(refused(of({"a", false, {}})));
    for (auto name : {"", ".", "..", "a/b"}) CHECK(refused(of({"/", false, {{name, NameKind::file}}})));
    CHECK(refused(of({"/", false, {{"a", NameKind::link, ""}}})));
    CHECK(refused(of({"/", false, {{"a", static_cast<NameKind>(9)}}})));
}

TEST_CASE("names: a pin stays open until the node has released it, and the oldest ones give way") {
    Directory d;
    std::vector<std::string> names;
    for (int i = 0; i < 100; i++) d.make(names.emplace_back(std::to_string(i)));
    struct stat facts;
    do REQUIRE(stat((d / "99").c_str(), &facts) == 0);
    while (!has_distinct_ctime(facts));
    Node node;
    ask_a_little(node);
    REQUIRE(node.kind(d / "0") == NameKind::file);
    for (const auto& name : std::span(names).first(96)) {
        node.home.tell_file(d / name, {.pins = true});
        node.hear();
    }
    CHECK(node.tree.find(d / "0", "", true).pin == 0);
    auto pin = node.tree.find(d / "95", "", true).pin;
    REQUIRE(unlink((d / "95").c_str()) == 0);
    node.home.look();
    auto news = node.home.take_news();
    CHECK(news->retiring == std::vector{pin});
    CHECK(node.pins.find(pin));
    CHECK_FALSE(node.pins.release(news->retired + 1));
    CHECK(node.pins.release(news->retired));
    CHECK_FALSE(node.pins.find(pin));
}

TEST_CASE("names: a file is cached only while it has no writer, and its neighbours are left alone") {
    Directory d;
    for (auto name : {"neighbour", "mapped", "clean"}) d.make(name);
    struct stat facts;
    do REQUIRE(stat((d / "clean").c_str(), &facts) == 0);
    while (!has_distinct_ctime(facts));
    if (other_writers_of(UniqueFd(open((d / "clean").c_str(), O_RDONLY)).get()) != OtherWriters::none) return;
    void* page = mmap(nullptr, 1, PROT_WRITE, MAP_SHARED, UniqueFd(open((d / "mapped").c_str(), O_RDWR)).get(), 0);
    REQUIRE(page != MAP_FAILED);
    Node node;
    ask_a_little(node);
    for (auto name : {"clean", "mapped"}) {
        REQUIRE(node.kind(d / name) == NameKind::file);
        node.home.tell_file(d / name, {.pins = true});
    }
    CHECK(node.find(d / "clean").pin != 0);
    CHECK_FALSE(node.find(d / "mapped").facts);
    CHECK_FALSE(node.find(d / "neighbour").facts);
    UniqueFd writer(open((d / "clean").c_str(), O_RDWR));
    CHECK_FALSE(node.find(d / "clean").facts);
    munmap(page, 1);
}

TEST_CASE("names: a mount's options say what may be cached") {
    const std::string lines("1 0 8:1 / / rw,relatime shared:1 - ext4 /dev/a rw\n"
                             "2 1 0:2 / /home rw,relatime - nfs4 a:/ rw,vers=4.2\n"
                             "3 1 0:3 / /a rw - nfs a:/ rw,acregmin=0,acdirmin=0,noac\n"
                             "4 1 0:4 / /b rw - nfs a:/ rw,lookupcache=pos\n"
                             "5 1 8:2 / /media/stick rw,noexec,noatime - ext4 /dev/b rw\n"
                             "6 1 0:5 / /c rw - fuse.sshfs a: rw\n"
                             "7 1 8:3 / /scratch rw - xfs /dev/c rw\n"
                             "nonsense\n");
    MountTable table(lines, {"/usr"});
    CHECK(table.find(1)->may_pin);
    for (uint64_t id : {5, 7}) CHECK_FALSE(table.find(id)->may_pin);
    for (uint64_t id : {2, 3, 4, 6}) CHECK_FALSE(table.find(id));
    CHECK_FALSE(table.find(5)->may_execute);
    CHECK(table.find(5)->keeps_access_time_until({}) > time(nullptr));
    CHECK(table.find(1)->keeps_access_time_until({}) == 0);
    struct stat read_yesterday{};
    read_yesterday.st_atim.tv_sec = time(nullptr) - 23 * 3600 - 1800;
    CHECK(table.find(1)->keeps_access_time_until(read_yesterday) == read_yesterday.st_atim.tv_sec + 24 * 3600 - 60);
    CHECK(table.find(7)->access_times == MountTraits::AccessTimes::always);
}
