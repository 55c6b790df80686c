// The means by which the supervisor avoids waiting for file servers. tests/integration/served_files.py has real ones.
#include <doctest/doctest.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <future>
#include <latch>

#include "loader/image/image_check.h"
#include "loader/os/local_files.h"
#include "loader/os/process_locks.h"
#include "loader/procfs/mapped_file_id.h"
#include "protocol/base/descriptor_io.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/base/slow_io/job_outputs.h"
#include "supervisor/process/parasite/served_pages.h"

using namespace omx;

namespace {

bool is_served_in(const MountKinds& mounts, uint64_t id) { return mounts.by_id(id).value_or(MountKind()).is_served; }

void finish_file_work_until(const bool& is_over) {
    auto& threads = FileThreads::of_this_process();
    while (!is_over) {
        pollfd look{threads.events(), POLLIN, 0};
        REQUIRE(poll(&look, 1, 60'000) == 1);
        threads.finish_work();
    }
}

}  // namespace

TEST_CASE("served files: a mount is local only if it is known to be") {
    constexpr std::string_view kMounts =
        "1 0 0:20 / / rw - overlay overlay rw,lowerdir=a\n"
        "2 1 0:21 / /proc rw shared:1 - proc proc rw\n"
        "3 1 8:1 / /stick rw - vfat /dev/a rw\n"
        "4 1 0:22 / /auto rw - autofs systemd-1 rw\n"
        "5 1 0:23 / /early rw - overlay overlay rw,lowerdir=b\n"
        "6 1 0:24 / /home rw - nfs4 a:/ rw,vers=4.2\n"
        "7 1 0:25 / /image ro - fuse.squashfuse  ro,user_id=1\n"
        "8 1 8:2 / /windows rw - fuseblk /dev/b rw\n"
        "9 1 0:26 / /late rw - overlay overlay rw,lowerdir=/image\n"
        "10 1 0:27 / /new rw - unheard-of none rw\n"
        "11 1 0:23 /part /bound rw - overlay overlay rw,lowerdir=b\n"
        "12 1 0:24 / /view ro - nfs4 a:/ rw,vers=4.2\n"
        "nonsense\n";
    const MountKinds ours(kMounts, true), foreign(kMounts, false);
    for (uint64_t id : {1, 2, 3, 5, 11}) CHECK_FALSE(is_served_in(ours, id));
    for (uint64_t id : {4, 6, 7, 8, 9, 10, 12}) CHECK((ours.by_id(id) && is_served_in(ours, id)));
    for (uint64_t id : {1, 5}) CHECK(is_served_in(foreign, id));
    CHECK(ours.by_device(makedev(0, 25)).value_or(MountKind()).is_read_only);
    CHECK_FALSE(ours.by_id(12).value_or(MountKind{.is_read_only = true}).is_read_only);
    CHECK_FALSE(MountKinds(kMounts.substr(0, kMounts.find("6 1")), true).has_servers());
}

TEST_CASE("served files: a local path is followed through links, also those of /proc") {
    MountView mounts;
    const UniqueFd memory(memfd_create("sample", MFD_CLOEXEC));
    struct stat wanted{}, found{};
    REQUIRE(fstat(memory.get(), &wanted) == 0);
    REQUIRE(stat_local_file("/dev/../dev//fd/" + std::to_string(memory.get()), found, mounts));
    CHECK(found.st_ino == wanted.st_ino);
    CHECK_FALSE(find_local_file("/proc/self/root/dev/no such name", mounts));
    CHECK(errno == ENOENT);
    CHECK_FALSE(open_local_file("/dev/null", O_RDONLY, mounts));
    CHECK(get_descriptor(HomeTid(gettid()), memory.get()));
}

TEST_CASE("served files: memory without a file is not taken for a server's") {
    // Each thread has its own record of the servers that it has seen.
    auto has_seen_one = std::async(std::launch::async, [] {
        MountView mounts;
        std::ignore = MappedFileId::of(MapsEntry{}, mounts);
        return has_seen_file_servers();
    });
    CHECK_FALSE(has_seen_one.get());
}

TEST_CASE("served files: work for a server that hangs delays no other server's") {
    auto& threads = FileThreads::of_this_process();
    auto answers = std::make_shared<std::latch>(1);
    int left = 50;
    bool is_other_done = false, are_all_done = false;
    for (int i = 0; i < 50; i++)
        REQUIRE(threads.run(1, [answers] { answers->wait(); }, [&] { are_all_done = --left == 0; }));
    REQUIRE(threads.run(2, [] {}, [&] { is_other_done = true; }));
    finish_file_work_until(is_other_done);
    CHECK(left == 50);
    answers->count_down();
    finish_file_work_until(are_all_done);
}

TEST_CASE("served files: the file threads have descriptors of their own") {
    auto& threads = FileThreads::of_this_process();
    const UniqueFd ours(fcntl(UniqueFd(memfd_create("ours", 0)).get(), F_DUPFD_CLOEXEC, 200));
    bool sees_ours = true;
    int theirs = -1;
    REQUIRE(threads.run_now([&] {
        sees_ours = fcntl(ours.get(), F_GETFD) >= 0;
        theirs = threads.copy_of(ours.get()).release();
    }));
    CHECK_FALSE(sees_ours);
    struct stat wanted{}, found{};
    REQUIRE((cached_stat(ours.get(), wanted) && cached_stat(threads.path_of(theirs).get(), found)));
    CHECK(found.st_ino == wanted.st_ino);
    threads.close_later(1, theirs);
}

TEST_CASE("served files: a question that is stuck is given up, and not asked again meanwhile") {
    const HomeTid about(1 << 30);
    auto lock = std::make_shared<std::latch>(1);
    auto before = unanswered_questions();
    CHECK(ask_on_thread(HomeTid(about.value + 1), [] { return "an answer"; }) == "an answer");
    CHECK_FALSE(ask_on_thread(about, [lock] { return lock->wait(), "late"; }));
    CHECK_FALSE(ask_on_thread(about, [] { return "never asked"; }));
    CHECK(unanswered_questions() == before + 2);
    lock->count_down();
}

TEST_CASE("served files: their pages are written only after the deputy has copied them") {
    ServedPages pages;
    pages.add_region({.start = 5 * omx::kPage, .end = 6 * omx::kPage, .prot = PROT_READ | PROT_WRITE});
    pages.add_region({.start = 2 * omx::kPage, .end = 4 * omx::kPage, .prot = PROT_READ});
    using Writes = std::vector<std::pair<uint64_t, size_t>>;
    Writes written;
    auto write = [&](uint64_t address, View data) {
        return written.emplace_back(address / omx::kPage, data.size() / omx::kPage), true;
    };
    REQUIRE(pages.fill(omx::kPage, Bytes(6 * omx::kPage), write));
    CHECK(std::exchange(written, {}) == Writes{{1, 1}, {4, 1}, {6, 1}});
    std::vector<uint32_t> calls;
    for (const auto& each : pages.next_operations(write).value_or(std::vector<SlotOp>())) calls.push_back(each.nr);
    CHECK(calls == std::vector<uint32_t>{SYS_mprotect, SYS_madvise, SYS_mprotect, SYS_madvise});
    CHECK(written.empty());
    CHECK(pages.next_operations(write).value_or(std::vector<SlotOp>(1)).empty());
    CHECK(written == Writes{{2, 2}, {5, 1}});
    CHECK(pages.is_empty());
}

TEST_CASE("messages for a full pipe hold nobody up, and arrive in order") {
    auto [reader, writer] = make_pipe().value();
    const std::string filling(static_cast<size_t>(fcntl(writer.get(), F_GETPIPE_SZ)), '.');
    REQUIRE(write_text(writer.get(), filling, ""));
    for (const auto* text : {"one ", "two ", "three"}) write_message(writer.get(), text);
    writer.reset();
    CHECK(read_to_end(reader.get()).value_or("") == filling + "one two three");
    await_own_outputs();
}
