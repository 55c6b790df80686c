// Leases on shared files, and what happens when one has not held.
#include <doctest/doctest.h>

#include <csignal>

#include "loader/dump/capture.h"
#include "supervisor/process/open_files/shared_files.h"
#include "supervisor/process/open_files/watched_copy.h"
#include "tests/unit/link_pair.h"

using namespace omx;

namespace {

constexpr HomePid kGuest{100};

struct SharedFile : LinkPair {
    SharedFile() { REQUIRE(ftruncate(fd.get(), 4096) == 0); }
    ~SharedFile() { unlink(path.c_str()), signal(SIGIO, former_action); }

    UniqueFd open_again(int access) { return UniqueFd(open(path.c_str(), access | O_NONBLOCK | O_CLOEXEC)); }
    SharedFiles::File& lend() {
        auto* file = files.share(kGuest, UniqueFd(dup(fd.get())), next_handle, Features::all()).value();
        REQUIRE(files.make_exclusive(*file));
        files.grant(*file, true);
        return *file;
    }
    // As the kernel does after fs.lease-break-time.
    void expire_lease() { REQUIRE(fcntl(fd.get(), F_SETLEASE, F_UNLCK) == 0); }
    Status store(const SharedFiles::File& file) {
        return files.on_changes({.handle = file.handle, .changes = {{0, std::as_bytes(std::span("g", 1))}}});
    }

    sighandler_t former_action = signal(SIGIO, SIG_IGN);
    std::string path = "/var/tmp/omxsup-unit-XXXXXX";
    UniqueFd fd{mkostemp(path.data(), O_CLOEXEC)};
    uint64_t next_handle = 1;
    SharedFiles files{[](HomePid pid) { return pid == kGuest; }};
};

}  // namespace

TEST_CASE_FIXTURE(SharedFile, "an open of a file that the node has recalls it, and fails until it is back") {
    auto& file = lend();
    files.recall_wanted(link);
    CHECK(has_sent_nothing());
    CHECK_FALSE(open_again(O_RDONLY));
    CHECK(file.lease->state() == FileLease::State::breaking);
    files.recall_wanted(link);
    sent(FrameType::shared_over);
    CHECK(store(file));
    files.on_done({file.handle, 1});
    char first = 0;
    CHECK(read(open_again(O_RDONLY).get(), &first, 1) == 1);
    CHECK(first == 'g');
}

TEST_CASE_FIXTURE(SharedFile, "a file that is open twice, or has been sent, is not given to the node") {
    auto* file = files.share(kGuest, UniqueFd(dup(fd.get())), next_handle, Features::all()).value();
    auto other = open_again(O_RDONLY);
    CHECK_FALSE(files.make_exclusive(*file));
    other.reset();
    CHECK(files.make_exclusive(*file));
    struct stat facts{};
    REQUIRE(fstat(fd.get(), &facts) == 0);
    files.note_passed(facts);
    CHECK_FALSE(files.make_exclusive(*file));
}

TEST_CASE_FIXTURE(SharedFile, "stores after an expired lease are refused if the file has been used meanwhile") {
    auto& file = lend();
    expire_lease();
    auto other = open_again(O_RDWR);
    REQUIRE(other);
    SUBCASE("it was only opened") {
        other.reset();
        CHECK(store(file));
    }
    SUBCASE("it is still open") { CHECK_FALSE(store(file)); }
    SUBCASE("it was written") {
        REQUIRE(write(other.get(), "o", 1) == 1);
        other.reset();
        CHECK_FALSE(store(file));
    }
}

TEST_CASE_FIXTURE(SharedFile, "a guest that ends without its node holds up nobody, and stores no more") {
    auto& file = lend();
    files.abandon_user(kGuest);
    auto other = open_again(O_RDONLY);
    CHECK(store(file));
    char first = 1;
    CHECK(read(other.get(), &first, 1) == 1);
    CHECK(first == 0);
}

TEST_CASE_FIXTURE(SharedFile, "a stale copy is reported until each mapping of it exists") {
    auto kept = std::make_shared<UniqueFd>(open_again(O_RDONLY));
    CHECK_FALSE(prepare_to_watch(kept->get()));
    fd.reset();
    REQUIRE(prepare_to_watch(kept->get()));
    WatchedCopy copy(key_of(kept->get()).value(), kept, kept->get());
    bool has_mapped = false;
    auto is_due = [&] { return copy.is_report_due([&](auto&) { return has_mapped; }); };
    copy.note_grant({kGuest, 1});
    CHECK_FALSE(is_due());
    REQUIRE(write(open_again(O_WRONLY).get(), "x", 1) == 1);
    CHECK(is_due());
    has_mapped = true;
    CHECK(is_due());
    CHECK_FALSE(is_due());
}
