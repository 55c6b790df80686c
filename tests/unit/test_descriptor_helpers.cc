#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include <atomic>
#include <filesystem>
#include <thread>

#include "loader/os/local_files.h"
#include "loader/os/rooted_paths.h"
#include "loader/procfs/descriptor_info.h"
#include "loader/procfs/maps.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/pidfd.h"
#include "protocol/base/unix_socket.h"
#include "protocol/event/watched_fd.h"
#include "remote/process/records/guest_process_memory.h"

using namespace omx;

TEST_CASE("descriptor helpers: a path with .. is found below a root while other files are renamed") {
    std::string directory = std::filesystem::temp_directory_path() / "omxsup-rooted-XXXXXX";
    REQUIRE(mkdtemp(directory.data()));
    const auto one = directory + "/one", other = directory + "/other";
    for (const auto& each : {one, other, directory + "/inner"}) REQUIRE(std::filesystem::create_directory(each));
    const UniqueFd root(open(directory.c_str(), O_PATH | O_CLOEXEC));
    int missed = 0;
    {
        std::atomic renames = 0;
        const std::jthread renamer([&](const std::stop_token& stop) {
            for (; !stop.stop_requested(); renames++)
                renameat2(AT_FDCWD, one.c_str(), AT_FDCWD, other.c_str(), RENAME_EXCHANGE);
        });
        while (renames < 5000) missed += !open_in_root(root.get(), "/inner/../../inner", O_PATH);
    }
    CHECK(missed == 0);
    std::filesystem::remove_all(directory);
}

TEST_CASE("descriptor helpers: an absolute link below another process's root leads to that root") {
    std::string directory = std::filesystem::temp_directory_path() / "omxsup-rooted-XXXXXX";
    REQUIRE(mkdtemp(directory.data()));
    std::filesystem::create_directories(directory + "/omxsup-real/inner");
    std::filesystem::create_symlink("/omxsup-real", directory + "/link");
    const pid_t child = fork();
    REQUIRE(child >= 0);
    if (child == 0) {
        if (geteuid() != 0) unshare(CLONE_NEWUSER);
        if (chroot(directory.c_str()) == 0 && chdir("/") == 0) raise(SIGSTOP);
        _exit(1);
    }
    int status = 0;
    REQUIRE(waitpid(child, &status, WUNTRACED) == child);
    if (WIFSTOPPED(status)) {
        MountView mounts;
        CHECK(find_local_file(fmt::format("/proc/{}/root/link/inner", child), mounts).valid());
        kill(child, SIGKILL);
        waitpid(child, nullptr, 0);
    } else {
        MESSAGE("this user cannot change a process's root");
    }
    std::filesystem::remove_all(directory);
}

TEST_CASE("descriptor helpers: a reply writes bytes that are already there, which makes a private copy") {
    const UniqueFd file(memfd_create("content", MFD_CLOEXEC));
    REQUIRE(write(file.get(), "same", 4) == 4);
    auto* text = static_cast<char*>(mmap(nullptr, 4, PROT_READ | PROT_WRITE, MAP_PRIVATE, file.get(), 0));
    REQUIRE(text != MAP_FAILED);
    std::vector<MemoryPiece> pieces;
    pieces.reserve(4);
    for (size_t i = 0; i < 4; i++)
        pieces.push_back(
            {.to = GuestAddr(reinterpret_cast<uint64_t>(text + i)), .bytes = as_view("same").subspan(i, 1)});
    CHECK(ProcessMemory(HomeTid(getpid())).write_pieces(pieces) == 4);
    REQUIRE(pwrite(file.get(), "news", 4, 0) == 4);
    CHECK(std::string_view(text, 4) == "same");
    munmap(text, 4);
}

TEST_CASE("descriptor helpers: a file is replaced whole, or stays and gets no draft beside it") {
    std::string directory = std::filesystem::temp_directory_path() / "omxsup-replace-XXXXXX";
    REQUIRE(mkdtemp(directory.data()));
    const auto path = directory + "/file";
    REQUIRE(replace_file(path, "old", "failure"));
    CHECK_FALSE(replace_file(path, "new", "failure", [](int) { return false; }));
    CHECK(first_line(path) == "old");
    REQUIRE(replace_file(path, "new", "failure"));
    CHECK(first_line(path) == "new");
    CHECK(std::filesystem::remove_all(directory) == 2);
}

TEST_CASE("descriptor helpers: a memory file is read from its start, unless it is too long") {
    const Bytes content(5000, std::byte{7});
    const auto file = make_memory_file("test", content);
    REQUIRE(file);
    CHECK(read_memory_file(file->get(), content.size()).value_or(Bytes()) == content);
    CHECK_FALSE(read_memory_file(file->get(), content.size() - 1));
}

TEST_CASE("descriptor helpers: an abstract name is taken once, and a late wait still looks") {
    const auto name = "omxsup-test/" + std::to_string(getpid());
    const auto listener = abstract_listener(name);
    REQUIRE(listener);
    CHECK(abstract_listener(name).error().code == EADDRINUSE);
    CHECK_FALSE(await_events(listener->get(), POLLIN, Deadline()));
    const auto client = abstract_socket(name, connect);
    REQUIRE(client);
    CHECK(await_events(listener->get(), POLLIN, Deadline()));
    CHECK(peer_credentials(client->get()).value_or(ucred{}).pid == getpid());
    CHECK_FALSE(await_exit(open_pidfd(getpid()).get(), Deadline()));
}

TEST_CASE("descriptor helpers: the peer of a watched descriptor sees its end at once") {
    auto loop = Loop::make();
    auto ends = make_socket_pair();
    REQUIRE((loop && ends));
    WatchedFd watched(**loop);
    watched.watch(std::move(ends->first), [] { FAIL("nothing was sent"); });
    REQUIRE((*loop)->run_once(0));
    watched.reset();
    CHECK(has_hung_up(ends->second.get()));
}

TEST_CASE("descriptor helpers: a descriptor's info has its flags, its offset and the locks of its open file") {
    const auto file = make_memory_file("info", Bytes(200)).value();
    struct flock range{.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = 8, .l_len = 4};
    REQUIRE(fcntl(file.get(), F_OFD_SETLK, &range) == 0);
    const DescriptorInfo info(file.get());
    CHECK((info.flags() & (O_ACCMODE | O_CLOEXEC)) == (O_RDWR | O_CLOEXEC));
    CHECK(info.offset() == 200);
    const auto locks = info.locks();
    REQUIRE(locks.size() == 1);
    CHECK(locks[0].is_of_open_file());
    CHECK(!locks[0].is_exclusive);
    CHECK(std::pair(locks[0].first, locks[0].last) == std::pair<int64_t, int64_t>(8, 11));
    CHECK(DescriptorInfo(HomePid(getpid()), file.get()).text() == info.text());
    CHECK(cached_id_of(file.get()).has_value());
    CHECK(cached_id_of(HomeTid(getpid()), file.get()) == cached_id_of(file.get()));
    CHECK(DescriptorInfo(-1).offset() == -1);
    CHECK(!cached_id_of(-1));
}

TEST_CASE("descriptor helpers: a lock that is only awaited is not listed") {
    const auto locks = locks_listed_in(
        "1: POSIX  ADVISORY  WRITE 4711 fe:00:1234 0 EOF\n1: -> POSIX  ADVISORY  WRITE 4712 fe:00:1234 0 EOF\n");
    REQUIRE(locks.size() == 1);
    CHECK(locks[0].owner == 4711);
    CHECK(locks[0].file == "fe:00:1234");
    CHECK(locks[0].is_exclusive);
    CHECK(locks[0].last == ListedLock::kEndOfFile);
}
