// The test's own process stands for the deputy.
#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/syscall.h>

#include <filesystem>

#include "supervisor/protection/undo_log.h"

using namespace omx;

namespace {

struct Deputy {
    Deputy() { REQUIRE(write(file.get(), "old", 3) == 3); }
    ~Deputy() { unlink(path.c_str()); }
    Deputy(const Deputy&) = delete;
    Deputy& operator=(const Deputy&) = delete;

    // False if the call would expose the guest.
    bool makes(uint32_t nr, const CallArgs& args) {
        CallHead call{HomeTid(getpid()), nr, args};
        if (!undo.admit(context, call, class_of(nr, args))) return false;
        return undo.complete(context, call.tid, syscall(nr, args[0], args[1], args[2]));
    }
    bool writes(int fd) { return makes(SYS_write, {static_cast<uint64_t>(fd), std::bit_cast<uint64_t>(&"new"), 3}); }
    [[nodiscard]] uintmax_t size() const { return std::filesystem::file_size(path); }

    std::string path = fmt::format("{}/omxsup-undo-{}", std::filesystem::temp_directory_path().string(), getpid());
    UniqueFd file{open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
    UniqueFd pidfd{static_cast<int>(syscall(SYS_pidfd_open, getpid(), 0))};
    std::unique_ptr<Loop> loop = Loop::make().value();
    PrivateFiles private_files{*loop, [] {}};
    UnsharedFiles unshared;
    UndoLog::Context context{HomePid(getpid()), pidfd.get(), private_files, unshared, false};
    UndoLog undo;
};

}  // namespace

TEST_CASE_FIXTURE(Deputy, "bytes that were appended to a private file are taken back") {
    REQUIRE(writes(file.get()));
    REQUIRE(writes(file.get()));
    REQUIRE(undo.roll_back(context));
    CHECK(size() == 3);
    CHECK(lseek(file.get(), 0, SEEK_CUR) == 3);
}

TEST_CASE_FIXTURE(Deputy, "nothing is taken back that another process has met") {
    REQUIRE(writes(file.get()));
    REQUIRE(writes(file.get()));
    SUBCASE("a reader has come and gone") { UniqueFd reader(open(path.c_str(), O_RDONLY | O_CLOEXEC)); }
    SUBCASE("a sharer has moved the offset") { lseek(file.get(), 1, SEEK_SET); }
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
