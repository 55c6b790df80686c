#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/stat.h>

#include <deque>
#include <fstream>
#include <random>

#include "tests/unit/logged_calls.h"

using namespace omx;

namespace {

namespace fs = std::filesystem;
using Tree = std::map<std::string, std::string>;

struct Task : LoggedCalls {
    Task() {
        std::ofstream(directory / "input") << "input";
        std::ofstream(directory / "empty").flush();
        fs::create_directory(directory / "shared");
        before = tree();
    }

    uint64_t at(std::string_view name) { return std::bit_cast<uint64_t>(texts.emplace_back(directory / name).c_str()); }
    bool saves(std::string_view name, uint64_t flags = O_CREAT | O_TRUNC) {
        if (!makes(SYS_open, {at(name), O_RDWR | flags, 0644})) return false;
        if (result < 0) return true;
        const auto number = static_cast<int>(result);
        if (writes(number)) return makes(SYS_close, {static_cast<uint64_t>(number)});
        close(number);
        return false;
    }
    bool examines(std::string_view name) {
        struct stat facts{};
        return makes(SYS_stat, {at(name), std::bit_cast<uint64_t>(&facts)});
    }
    bool lists(std::string_view name) {
        std::array<char, 4096> entries{};
        REQUIRE(makes(SYS_open, {at(name), O_RDONLY | O_DIRECTORY}));
        const auto number = static_cast<uint64_t>(result);
        return makes(SYS_getdents64, {number, std::bit_cast<uint64_t>(entries.data()), entries.size()}) &&
               makes(SYS_close, {number});
    }
    bool rolls_back() {
        const auto inputs = undo.inputs().check_for_rollback(context.pid);
        return inputs.value_or(fail("it waits for a server")) && undo.roll_back(context);
    }
    [[nodiscard]] Tree tree() const {
        Tree found;
        for (const auto& entry : fs::recursive_directory_iterator(directory)) {
            auto& content = found[entry.path().lexically_relative(directory)];
            if (!entry.is_symlink() && entry.is_regular_file()) std::getline(std::ifstream(entry.path()), content);
        }
        return found;
    }

    std::deque<std::string> texts;
    Tree before;
};

}  // namespace

TEST_CASE_FIXTURE(Task, "what a task has created, renamed and removed is put back") {
    const auto modified = fs::last_write_time(directory / "empty");
    REQUIRE(lists("."));
    REQUIRE(makes(SYS_mkdir, {at("scratch"), 0700}));
    REQUIRE(saves("scratch/part", O_CREAT | O_EXCL));
    REQUIRE(saves("scratch/part"));
    REQUIRE(saves("shared/draft"));
    REQUIRE(makes(SYS_rename, {at("scratch/part"), at("shared/draft")}));
    REQUIRE(makes(SYS_link, {at("shared/draft"), at("result")}));
    REQUIRE(makes(SYS_unlink, {at("shared/draft")}));
    REQUIRE(makes(SYS_chmod, {at("result"), 0444}));
    REQUIRE(makes(SYS_symlink, {at("result"), at("scratch/link")}));
    REQUIRE(makes(SYS_rename, {at("scratch"), at("shared/done")}));
    REQUIRE(examines("empty"));
    REQUIRE(saves("empty"));
    REQUIRE(rolls_back());
    CHECK(tree() == before);
    CHECK(fs::last_write_time(directory / "empty") == modified);
}

TEST_CASE_FIXTURE(Task, "a task may remove a link through which it has found an input") {
    REQUIRE(makes(SYS_symlink, {at("input"), at("link")}));
    REQUIRE(makes(SYS_symlink, {at("."), at("here")}));
    REQUIRE(examines("link"));
    REQUIRE(examines("here/empty"));
    REQUIRE(makes(SYS_unlink, {at("link")}));
    REQUIRE(makes(SYS_rename, {at("here"), at("there")}));
    SUBCASE("and is rolled back") { CHECK(rolls_back()); }
    SUBCASE("and still depends on that input") {
        std::ofstream(directory / "input") << "another input";
        CHECK_FALSE(rolls_back());
    }
}

TEST_CASE_FIXTURE(Task, "a task may remove a directory from which it has found an input") {
    REQUIRE(makes(SYS_mkdir, {at("scratch"), 0700}));
    REQUIRE(examines("scratch/../input"));
    REQUIRE(makes(SYS_rmdir, {at("scratch")}));
    CHECK(rolls_back());
}

TEST_CASE_FIXTURE(Task, "a task may miss a name, and then make a link there") {
    REQUIRE(examines("link"));
    REQUIRE(examines("empty"));
    REQUIRE(makes(SYS_symlink, {at("input"), at("link")}));
    REQUIRE(examines("link"));
    CHECK(rolls_back());
}

TEST_CASE_FIXTURE(Task, "a name that the task has found at a second look forbids the rollback") {
    REQUIRE(examines("flag"));
    SUBCASE("if it has gone on meanwhile") {
        REQUIRE(examines("input"));
        std::ofstream(directory / "flag").flush();
    }
    SUBCASE("if it has vanished again") {
        std::ofstream(directory / "flag").flush();
        REQUIRE(examines("flag"));
        fs::remove(directory / "flag");
    }
    REQUIRE(examines("flag"));
    CHECK_FALSE(rolls_back());
}

TEST_CASE_FIXTURE(Task, "an empty file that others may wait for cannot be taken back") {
    const auto touches = [&](std::string_view name, uint64_t mode) {
        REQUIRE(makes(SYS_open, {at(name), O_WRONLY | O_CREAT, mode}));
        const auto number = static_cast<uint64_t>(result);
        REQUIRE(makes(SYS_fchmod, {number, mode}));
        return makes(SYS_close, {number});
    };
    CHECK(touches("temporary", 0600));
    CHECK_FALSE(touches("done", 0644));
}

TEST_CASE_FIXTURE(Task, "content from before a checkpoint in mid-run cannot be given up") {
    context.begins_again = false;
    CHECK(saves("empty"));
    CHECK_FALSE(saves("input"));
}

TEST_CASE_FIXTURE(Task, "a call that fails on purpose is no effect") {
    CHECK(makes(SYS_mkdir, {at("shared"), 0700}));
    CHECK(makes(SYS_unlink, {at("missing")}));
    CHECK(saves("input", O_CREAT | O_EXCL));
    CHECK(saves("missing/file"));
    CHECK_FALSE(makes(SYS_unlink, {at("late")}, [&] { std::ofstream(directory / "late") << "valuable"; }));
}

TEST_CASE_FIXTURE(Task, "a task's change to an older name cannot be taken back") {
    REQUIRE(saves("draft"));
    CHECK_FALSE(makes(SYS_unlink, {at("input")}));
    CHECK_FALSE(makes(SYS_mkdir, {at("for-all-runs"), 0777}));
    CHECK_FALSE(makes(SYS_rmdir, {at("shared")}));
    CHECK_FALSE(makes(SYS_rename, {at("input"), at("other")}));
    CHECK_FALSE(makes(SYS_rename, {at("draft"), at("input")}));
    CHECK_FALSE(makes(SYS_link, {at("input"), at("other")}));
    CHECK_FALSE(makes(SYS_chmod, {at("input"), 0600}));
}

TEST_CASE_FIXTURE(Task, "an older file may be emptied only if the task has not looked at it") {
    SUBCASE("it has not") {
        REQUIRE(saves("input"));
        REQUIRE(rolls_back());
        CHECK(tree().at("input").empty());
    }
    SUBCASE("it has asked for its size") {
        REQUIRE(examines("input"));
        CHECK_FALSE(saves("input"));
    }
    SUBCASE("it has asked for its size through a link in /proc") {
        struct stat facts{};
        const auto path = "/proc/self/root" + (directory / "input").string();
        REQUIRE(makes(SYS_stat, {std::bit_cast<uint64_t>(path.c_str()), std::bit_cast<uint64_t>(&facts)}));
        CHECK_FALSE(saves("input"));
    }
    SUBCASE("it has appended to it") {
        REQUIRE(saves("input", O_APPEND));
        CHECK_FALSE(saves("input"));
    }
}

TEST_CASE_FIXTURE(Task, "nothing is removed that another process has used") {
    REQUIRE(makes(SYS_mkdir, {at("shared/own"), 0700}));
    REQUIRE(saves("shared/own/result"));
    const auto own = directory / "shared/own";
    SUBCASE("it has read the file") { std::ifstream(own / "result").get(); }
    SUBCASE("it has truncated it") { fs::resize_file(own / "result", 1); }
    SUBCASE("it has renamed it") { fs::rename(own / "result", directory / "kept"); }
    SUBCASE("it has replaced it") { fs::rename(directory / "input", own / "result"); }
    SUBCASE("it has linked it") { fs::create_hard_link(own / "result", directory / "kept"); }
    SUBCASE("it has changed its mode") { fs::permissions(own / "result", fs::perms::owner_read); }
    SUBCASE("it has added a file") { std::ofstream(own / "other") << "valuable"; }
    SUBCASE("it has moved the directory above") { fs::rename(directory / "shared", directory / "kept"); }
    const auto count = [&] { return std::distance(fs::recursive_directory_iterator(directory), {}); };
    const auto names = count();
    CHECK_FALSE(rolls_back());
    CHECK(count() == names);
}

TEST_CASE_FIXTURE(Task, "a file that another process has read does not vanish from the log with its name") {
    REQUIRE(saves("message"));
    std::ifstream(directory / "message").get();
    CHECK_FALSE(makes(SYS_unlink, {at("message")}));
}

TEST_CASE_FIXTURE(Task, "a name that a task has freed is not taken from its next owner") {
    REQUIRE(saves("turn"));
    REQUIRE(makes(SYS_unlink, {at("turn")}));
    std::ofstream(directory / "turn") << "valuable";
    REQUIRE(examines("turn"));
    CHECK_FALSE(rolls_back());
}

TEST_CASE_FIXTURE(Task, "a rollback is refused if a lookup or a listing would have another answer") {
    fs::create_symlink("input", directory / "current");
    REQUIRE((examines("current") && examines("override") && examines("empty") && lists("shared")));
    REQUIRE(saves("shared/own"));
    bool is_exact = false;
    SUBCASE("only other names have changed") {
        std::ofstream(directory / "unrelated").flush();
        is_exact = true;
    }
    SUBCASE("a link leads elsewhere") {
        fs::remove(directory / "current");
        fs::create_symlink("empty", directory / "current");
    }
    SUBCASE("a directory has another entry") { std::ofstream(directory / "shared/new").flush(); }
    SUBCASE("a file has grown") { std::ofstream(directory / "empty") << "more"; }
    SUBCASE("a file has another mode") { fs::permissions(directory / "empty", fs::perms::owner_all); }
    SUBCASE("a file has vanished") { fs::remove(directory / "empty"); }
    SUBCASE("a file has appeared") { std::ofstream(directory / "override").flush(); }
    SUBCASE("the task has waited for a file, and found it") {
        REQUIRE(examines("flag"));
        std::ofstream(directory / "flag").flush();
        REQUIRE(undo.check_some(context, InputFiles::kMostFiles));
        REQUIRE_FALSE(undo.inputs().check_unseen_changes());
        REQUIRE(examines("flag"));
        is_exact = true;
    }
    CHECK(rolls_back() == is_exact);
}

TEST_CASE_FIXTURE(Task, "a new file with the inode number of an input shows that the input is gone") {
    REQUIRE(examines("input"));
    struct stat facts{};
    REQUIRE(stat((directory / "input").c_str(), &facts) == 0);
    CHECK_FALSE(undo.inputs().note_created({facts.st_dev, facts.st_ino}));
}

TEST_CASE_FIXTURE(Task, "a name from before a cut is the task's own only for the previous checkpoint") {
    REQUIRE(saves("first"));
    undo.cut();
    REQUIRE(saves("second"));
    REQUIRE(saves("first", O_APPEND));
    CHECK_FALSE(makes(SYS_unlink, {at("first")}));
    CHECK_FALSE(saves("first"));
    SUBCASE("the previous one") { undo.remove_cut(); }
    SUBCASE("the new one") {
        undo.forget_before_cut();
        before["first"] = "new";
    }
    REQUIRE(rolls_back());
    CHECK(tree() == before);
}

TEST_CASE("after any calls that the log admits, a rollback gives the former names") {
    std::mt19937 chance(1);
    const std::array names{"a", "b", "a/c", "b/c", "a/c/d", "shared/a", "shared", "empty"};
    for (int round = 0; round < 200; round++) {
        Task task;
        const auto any = [&] { return names.at(chance() % names.size()); };
        const std::array<std::function<bool()>, 8> calls{
            [&] { return task.saves(any()); },
            [&] { return task.saves(any(), O_CREAT | O_EXCL); },
            [&] { return task.makes(SYS_mkdir, {task.at(any()), 0700}); },
            [&] { return task.makes(SYS_rmdir, {task.at(any())}); },
            [&] { return task.makes(SYS_unlink, {task.at(any())}); },
            [&] { return task.makes(SYS_rename, {task.at(any()), task.at(any())}); },
            [&] { return task.makes(SYS_link, {task.at(any()), task.at(any())}); },
            [&] { return task.examines(any()); }};
        // A call that is not admitted is not made.
        for (int step = 0; step < 30; step++) calls.at(chance() % calls.size())();
        CAPTURE(round);
        REQUIRE(task.rolls_back());
        REQUIRE(task.tree() == task.before);
    }
}
