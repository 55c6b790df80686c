// The test's own process stands for the deputy.
#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>
#include <filesystem>
#include <thread>

#include "tests/unit/logged_calls.h"

using namespace omx;

namespace {

struct Deputy : LoggedCalls {
    Deputy() { REQUIRE(write(file.get(), "old", 3) == 3); }

    bool reopens(uint64_t flags, const std::function<void()>& meanwhile) {
        REQUIRE(makes(SYS_close, {static_cast<uint64_t>(file.release())}));
        bool is_undoable = makes(SYS_open, {std::bit_cast<uint64_t>(path.c_str()), flags, 0600}, meanwhile);
        file.reset(static_cast<int>(result));
        return is_undoable;
    }
    // The log keeps a copy of a descriptor from before the checkpoint when that is closed.
    void opens_anew() {
        file.reset();
        REQUIRE(makes(SYS_open, {std::bit_cast<uint64_t>(path.c_str()), O_WRONLY | O_APPEND}));
        file.reset(static_cast<int>(result));
    }
    [[nodiscard]] uintmax_t size() const { return std::filesystem::file_size(path); }

    std::string path = directory / "file";
    UniqueFd file{open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
};

}  // namespace

TEST_CASE_FIXTURE(Deputy, "bytes that were appended to a private file are taken back") {
    REQUIRE(writes(file.get()));
    REQUIRE(writes(file.get()));
    REQUIRE(undo.roll_back(context));
    CHECK(size() == 3);
    CHECK(lseek(file.get(), 0, SEEK_CUR) == 3);
}

TEST_CASE_FIXTURE(Deputy, "bytes are taken back although Landlock forbids the guest to truncate") {
    constexpr uint64_t kTruncate = 1U << 14;
    UniqueFd ruleset(static_cast<int>(syscall(SYS_landlock_create_ruleset, &kTruncate, sizeof kTruncate, 0)));
    if (!ruleset) return;  // That right exists since Linux 6.2.
    std::thread([&] {
        prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
        syscall(SYS_landlock_restrict_self, ruleset.get(), 0);
        file.reset(open(path.c_str(), O_WRONLY | O_APPEND | O_CLOEXEC));
    }).join();
    REQUIRE(ftruncate(file.get(), 3) < 0);
    REQUIRE(writes(file.get()));
    REQUIRE(undo.roll_back(context));
    CHECK(size() == 3);
}

TEST_CASE_FIXTURE(Deputy, "nothing is taken back that another process has met") {
    REQUIRE(writes(file.get()));
    REQUIRE(writes(file.get()));
    SUBCASE("a reader has come and gone") { UniqueFd reader(open(path.c_str(), O_RDONLY | O_CLOEXEC)); }
    SUBCASE("a sharer has moved the offset") { lseek(file.get(), 1, SEEK_SET); }
    SUBCASE("a sharer has overwritten them") { REQUIRE(pwrite(file.get(), "x", 1, 4) == 1); }
    CHECK_FALSE(undo.roll_back(context));
    CHECK(size() == 9);
}

TEST_CASE_FIXTURE(Deputy, "a write that cannot be taken back is not admitted") {
    SUBCASE("it overwrites") { lseek(file.get(), 0, SEEK_SET); }
    SUBCASE("nothing may depend on other processes") { context.must_be_certain = true; }
    UniqueFd reader;
    SUBCASE("a reader has the file open") { reader.reset(open(path.c_str(), O_RDONLY | O_CLOEXEC)); }
    CHECK_FALSE(writes(file.get()));
    CHECK(size() == 3);
}

TEST_CASE_FIXTURE(Deputy, "a guest's own open of its appended file is no intrusion") {
    opens_anew();
    REQUIRE(writes(file.get()));
    REQUIRE(reopens(O_WRONLY | O_APPEND, [] {}));
    REQUIRE(writes(file.get()));
    REQUIRE(undo.roll_back(context));
    CHECK(size() == 3);
}

TEST_CASE_FIXTURE(Deputy, "a file is truncated through a duplicate of the descriptor that has written it") {
    opens_anew();
    REQUIRE(writes(file.get()));
    REQUIRE(makes(SYS_dup, {static_cast<uint64_t>(file.get())}));
    UniqueFd duplicate(static_cast<int>(result));
    REQUIRE(makes(SYS_close, {static_cast<uint64_t>(file.release())}));
    REQUIRE(undo.roll_back(context));
    CHECK(size() == 3);
}

TEST_CASE_FIXTURE(Deputy, "another open does not hide behind the guest's own") {
    opens_anew();
    REQUIRE(writes(file.get()));
    UniqueFd other;
    bool stays = false;
    SUBCASE("it is over") {}
    SUBCASE("it lasts") { stays = true; }
    bool is_undoable = reopens(O_WRONLY, [&] {
        other.reset(open(path.c_str(), O_RDWR | O_CLOEXEC));
        if (!stays) other.reset();
    });
    other.reset();
    CHECK_FALSE((is_undoable && undo.roll_back(context)));
    CHECK(size() == 6);
}

TEST_CASE_FIXTURE(Deputy, "an open that has created its file after all is an effect") {
    opens_anew();
    SUBCASE("the file stays") {
        CHECK(reopens(O_WRONLY | O_CREAT, [] {}));
    }
    SUBCASE("the file is removed") {
        CHECK_FALSE(reopens(O_WRONLY | O_CREAT, [&] { unlink(path.c_str()); }));
    }
}

TEST_CASE_FIXTURE(Deputy, "the holder of a POSIX lock gets no descriptor that a rollback would close") {
    REQUIRE(lockf(file.get(), F_LOCK, 0) == 0);
    // This comes first, because the log's copy of the descriptor is closed in the process that holds the lock.
    CHECK_FALSE(undo.admit_delegated_open(context, file.get() + 1));
    CHECK_FALSE(makes(SYS_dup, {static_cast<uint64_t>(file.get())}));
    CHECK_FALSE(makes(SYS_open, {std::bit_cast<uint64_t>(path.c_str()), O_RDONLY}));
}

TEST_CASE_FIXTURE(Deputy, "a sharer that is no ancestor forbids reads and writes") {
    auto child = fork();
    if (child == 0)
        while (true) pause();
    REQUIRE(child > 0);
    char byte = 0;
    CHECK_FALSE(makes(SYS_read, {static_cast<uint64_t>(file.get()), std::bit_cast<uint64_t>(&byte), 1}));
    CHECK_FALSE(writes(file.get()));
    kill(child, SIGKILL);
    waitpid(child, nullptr, 0);
}

TEST_CASE_FIXTURE(Deputy, "a log with a cut can be rolled back to either checkpoint") {
    REQUIRE(writes(file.get()));
    undo.cut();
    REQUIRE(writes(file.get()));
    uintmax_t expected = 3;
    SUBCASE("the previous one") { undo.remove_cut(); }
    SUBCASE("the new one") { undo.forget_before_cut(), expected = 6; }
    REQUIRE(undo.roll_back(context));
    CHECK(size() == expected);
    CHECK(lseek(file.get(), 0, SEEK_CUR) == expected);
}

TEST_CASE_FIXTURE(Deputy, "a reader spoils what was appended before a cut, until that is forgotten") {
    REQUIRE(writes(file.get()));
    undo.cut();
    CHECK(UniqueFd(open(path.c_str(), O_RDONLY | O_CLOEXEC)));
    CHECK(!undo.find_intrusion(context).empty());
    undo.forget_before_cut();
    CHECK(undo.find_intrusion(context).empty());
}

TEST_CASE("the warning about repeated files is bounded, and covers those that it does not name") {
    Repeats repeats;
    CHECK(repeats.warning().empty());
    for (int frame = 0; frame < 1000; frame++) repeats.add_file(fmt::format("/run/frame{:03}", frame));
    CHECK(repeats.warning().ends_with("/run/frame019, and at least 236 more like /run/frame*"));
    for (const char* path :
         {"/a/.git/index.lock", "/a/LOCK/", "/a/run.pid", "/a/joblock", "/locks/a", "/sys/power/state", "pipe:[7]"})
        CHECK(!may_be_changed_twice(path));
    for (const char* path : {"/a/block7", "/a/wall-clock.dat", "/dev/shm/state"}) CHECK(may_be_changed_twice(path));
}
