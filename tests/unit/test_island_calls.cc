// The island's code, run in this very process: a call site of ours is rewritten as a guest's would be.
#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstring>

#include "loader/restore/restore.h"
#include "loader/tracing/tracee.h"
#include "protocol/metadata/messages.h"
#include "remote/files/cache/name_board.h"
#include "remote/forwarding/island/call_sites.h"
#include "remote/forwarding/island/journal.h"
#include "remote/process/records/guest_process_memory.h"
#include "remote/process/state/island_state.h"
#include "tests/guests/call_shapes.h"

using namespace omx;

namespace {

constexpr size_t kPage = 4096;
constexpr uint32_t kBoth = OMX_STATE_RECORDS | OMX_STATE_LOOKS_UP;
constexpr int64_t kLentFd = 40;  // The kernel has no such descriptor, so a miss gives EBADF.

template <class T>
T* at_address(uint64_t address) {
    return std::bit_cast<T*>(address);
}

class Island {
public:
    explicit Island(const call_shape& shape = call_shapes[0]) {
        auto code = island_file();
        REQUIRE(code);
        auto map = [](uint64_t at, size_t bytes, int fd) {
            int flags = MAP_PRIVATE | (at ? MAP_FIXED_NOREPLACE : 0) | (fd < 0 ? MAP_ANONYMOUS : 0);
            void* memory = mmap(at_address<void>(at), bytes, PROT_READ | PROT_WRITE | PROT_EXEC, flags, fd, 0);
            REQUIRE(memory != MAP_FAILED);
            return std::bit_cast<uint64_t>(memory);
        };
        map(OMX_ISLAND_CODE, OMX_ISLAND_ALL_CODE_BYTES, code->get());
        map(OMX_ISLAND_DATA, OMX_ISLAND_DATA_BYTES, -1);
        board = NameBoard(at_address<omx_news>(map(OMX_ISLAND_NEWS, sizeof(omx_news), -1)));
        function_ = map(0, kPage, -1);
        auto lead = std::bit_cast<uint64_t>(shape.call) - std::bit_cast<uint64_t>(shape.function);
        auto function = std::as_bytes(std::span(shape.call - lead, lead + 64));
        put(function_, Bytes(function.begin(), function.end()));
        sites.push_back(find_site(function, GuestAddr(function_), GuestAddr(function_ + lead)).value_or(CallSite()));
        REQUIRE(sites[0].address);
        put(stub_address(0).value, site_stub(0, sites[0]));
        put(door_address(0).value, site_door(0, sites[0]));
        put(sites[0].address, site_jump(0));
        connect(getpid());
    }
    ~Island() {
        munmap(at_address<void>(OMX_ISLAND_BASE), OMX_ISLAND_BYTES);
        munmap(at_address<void>(function_), kPage);
        close(OMX_JOURNAL_FD);
    }
    Island(const Island&) = delete;
    Island& operator=(const Island&) = delete;

    void connect(int pid) {
        journal.reset();
        journal = Journal::make(file, pid);
        REQUIRE(journal);
        REQUIRE(dup2(file.fd(), OMX_JOURNAL_FD) == OMX_JOURNAL_FD);
        data().journal_at = journal->offset(), data().on = 1;
    }
    void lend(omx_loan loan) const {
        omx_loans loans{.directory_bytes = -1, .count = 1};
        loan.fd = kLentFd;
        loans.files[0] = loan;
        journal->open(loans, kBoth);
    }
    // Each as "number:amount:place:data".
    [[nodiscard]] std::string records() const {
        std::string all;
        journal->revoke(kBoth);
        CHECK(journal->take_records([&](const omx_record& record, View data) {
            all += fmt::format("{}:{}:{}:{} ", record.nr, record.amount, record.place, as_text(data));
            return true;
        }));
        return all;
    }
    int64_t call(int64_t nr, auto... args) {
        std::array<int64_t, 4> all{(int64_t)args...};
        return at_address<shaped_call>(function_)(all[0], all[1], all[2], all[3], 0, 0, nr);
    }
    static omx_island_data& data() { return *at_address<omx_island_data>(OMX_ISLAND_DATA); }

    NameBoard board;
    JournalFile file;
    std::unique_ptr<Journal> journal;
    std::vector<CallSite> sites;

private:
    static void put(uint64_t at, const Bytes& code) { std::ranges::copy(code, at_address<std::byte>(at)); }
    uint64_t function_ = 0;
};

}  // namespace

TEST_CASE("a rewritten site makes its call as before while the island has nothing to say") {
    for (const auto& shape : call_shapes) {
        Island island(shape);
        auto check = [&] {
            CHECK(island.call(SYS_getppid) == getppid());
            CHECK(island.call(SYS_write, kLentFd, "x", 1L) == -EBADF);
        };
        check();
        island.lend({.may = OMX_MAY_WRITE | OMX_IS_STREAM, .credit = 100});
        Island::data().on = 0, check();
        Island::data().on = 1, Island::data().lock = 1, check();
        Island::data().lock = 0, island.journal->revoke(OMX_STATE_RECORDS), check();
        island.connect(getpid() + 1), island.lend({.may = OMX_MAY_WRITE | OMX_IS_STREAM, .credit = 100}), check();
    }
}

TEST_CASE("the island answers lookups of the names on its board") {
    Island island;
    omx_loans loans{.directory_bytes = 5, .directory = "/nope"};
    island.journal->open(loans, OMX_STATE_LOOKS_UP);
    struct stat told{}, facts{};
    told.st_ino = 7, told.st_size = 12;
    island.board.put("/nope/file/none", ENOTDIR);
    island.board.put("/nope/there", 0);
    island.board.put("/nope/old", 0, &told);
    std::array<char, 64> room{};
    CHECK(island.call(SYS_readlink, "/nope/there", room.data(), 64L) == -EINVAL);
    CHECK(island.call(SYS_access, "there", 0L) == 0);
    CHECK(island.call(SYS_openat, 12345L, "/nope/file/none", 0L) == -ENOTDIR);
    CHECK(island.call(SYS_newfstatat, int64_t{AT_FDCWD}, "old", &facts) == 0);
    CHECK(facts.st_size == 12);
    CHECK(island.journal->take_queries() == std::array<uint32_t, OMX_QUERIES>{1, 1, 1, 1, 0});

    // The kernel answers these.
    CHECK(island.call(SYS_access, "/nope/there", int64_t{R_OK}) == -ENOENT);
    CHECK(island.call(SYS_stat, "/nope/there", &facts) == -ENOENT);
    CHECK(island.call(SYS_open, "/nope/old", 0L) == -ENOENT);
    CHECK(island.call(SYS_open, "/nope/file/none", int64_t{O_CREAT}) == -ENOENT);
    CHECK(island.call(SYS_newfstatat, kLentFd, "old", &facts) == -EBADF);
    CHECK(island.call(SYS_access, (std::string(1000, '/') + "nope/there").c_str(), 0L) == -ENOENT);
    island.board.take_back({"/nope", false, {{.name = "old"}}});
    CHECK(island.call(SYS_lstat, "/nope/old", &facts) == -ENOENT);
}

TEST_CASE("the island opens, reads, seeks and closes a pinned file, and records that") {
    Island island;
    struct stat facts{};
    facts.st_ino = 7, facts.st_size = 10;
    island.board.put_file("/nope/file", facts, 99, island.file.place(99, as_view("0123456789")).value_or(1));
    island.journal->open({.free_fds = uint64_t{1} << kLentFd, .known_below = 64, .directory_bytes = -1}, kBoth);
    std::string text(8, '.');
    CHECK(island.call(SYS_open, "/nope/file", int64_t{O_RDWR}) == -ENOENT);
    REQUIRE(island.call(SYS_open, "/nope/file", 0L) == kLentFd);
    CHECK(island.call(SYS_open, "/nope/file", 0L) == -ENOENT);  // No other number is known to be free.
    CHECK(island.call(SYS_lseek, kLentFd, -3L, int64_t{SEEK_END}) == 7);
    CHECK(island.call(SYS_read, kLentFd, nullptr, 8L) == -EBADF);
    CHECK(island.call(SYS_read, kLentFd, text.data(), 8L) == 3);
    CHECK(island.call(SYS_read, kLentFd, text.data(), 8L) == 0);
    CHECK(island.call(SYS_pread64, kLentFd, &text[4], 2L, 1L) == 2);
    CHECK(text == "789.12..");
    for (int64_t request : {0x5401L, 0x802c542aL, 0x5413L})  // isatty of older glibc, of newer glibc and of musl
        CHECK(island.call(SYS_ioctl, kLentFd, request) == -ENOTTY);
    CHECK(island.call(SYS_ioctl, kLentFd, 0L) == -EBADF);
    CHECK(island.call(SYS_close, kLentFd) == 0);
    CHECK(island.call(SYS_close, kLentFd) == -EBADF);
    island.board.take_back_pins(std::array<PinId, 1>{99});
    CHECK(island.call(SYS_open, "/nope/file", 0L) == -ENOENT);
    CHECK(island.records() == "257:0:99: 8:0:7: 0:3:10: 0:0:10: 17:2:10: 3:0:0: ");
}

TEST_CASE("the island writes only within its credit and its journal") {
    Island island;
    island.lend({.may = OMX_MAY_WRITE, .credit = 2 * OMX_SCATTER_COST + 5});
    CHECK(island.call(SYS_write, kLentFd, "ab", 2L) == 2);
    CHECK(island.call(SYS_write, kLentFd, "c", 1L) == 1);
    CHECK(island.call(SYS_pwrite64, kLentFd, "d", 1L, 9L) == 1);
    CHECK(island.call(SYS_write, kLentFd, "e", 1L) == -EBADF);
    CHECK(island.records() == "1:2:0:ab 1:1:0:c 18:1:9:d ");
    for (int64_t bytes : {1, 1000}) {
        island.lend({.may = OMX_MAY_WRITE | OMX_IS_STREAM, .credit = UINT32_MAX});
        std::string data(1000, 'x');
        int64_t count = 0;
        while (island.call(SYS_write, kLentFd, data.data(), bytes) == bytes) count++;
        CHECK(count == std::min<int64_t>(OMX_RECORDS, OMX_WRITTEN_BYTES / bytes));
        CHECK(std::ranges::count(island.records(), 'x') == count * bytes);
    }
}

TEST_CASE("a window gives a pipe's reader a short read only at the end of the data") {
    Island island;
    std::string data(100, 'x');
    omx_loan loan{.may = OMX_MAY_READ | OMX_IS_STREAM, .size = 50};
    auto peek = [&](uint32_t bytes) { return std::vector{as_view(data).first(std::min(bytes, 20U))}; };
    island.journal->add_window(loan, 1, 10, peek);
    island.lend(loan);
    CHECK(island.call(SYS_read, kLentFd, data.data(), 15L) == 15);
    CHECK(island.call(SYS_read, kLentFd, data.data(), 15L) == -EBADF);
    CHECK(island.records() == "0:15:15: ");
    loan.offset = 15, loan.size = 20;
    island.lend(loan);
    CHECK(island.call(SYS_read, kLentFd, data.data(), 15L) == 5);
    CHECK(island.call(SYS_read, kLentFd, data.data(), 15L) == -EBADF);
}

TEST_CASE("a damaged journal is refused") {
    Island island;
    island.lend({.may = OMX_MAY_WRITE | OMX_IS_STREAM, .credit = 10});
    REQUIRE(island.call(SYS_write, kLentFd, "a", 1L) == 1);
    auto& shared = *at_address<omx_journal>(OMX_ISLAND_JOURNAL);
    SUBCASE("a write that is too long") { shared.records[0].amount = OMX_WRITTEN_BYTES + 1; }
    SUBCASE("too many records") { shared.state |= OMX_STATE_RECORDS_MASK << OMX_STATE_RECORDS_SHIFT; }
    island.journal->revoke(kBoth);
    CHECK_FALSE(island.journal->take_records([](const omx_record&, View) { return true; }));
}

// The loan ends at the stop, so the call either has been recorded or gets EBADF from the kernel.
static void stop_at_each_instruction(const call_shape& shape, unsigned steps_to_skip) {
    constexpr unsigned kStepsInStub = 12;
    Island island(shape);
    unsigned recorded = 0, missed = 0;
    for (unsigned steps = 0;; steps += steps < kStepsInStub ? 1 : 1 + steps_to_skip) {
        pid_t child = fork();
        if (child == 0) {
            ptrace(PTRACE_TRACEME, 0, 0, 0);
            raise(SIGSTOP);
            _exit(island.call(SYS_write, kLentFd, "a", 1L) == 1 ? 1 : Island::data().lock ? 2 : 0);
        }
        HomeTid tid(child);
        int status = 0;
        user_regs_struct regs{};
        auto step = [&] {
            REQUIRE((ptrace(PTRACE_SINGLESTEP, child, 0, 0) == 0 && waitpid(child, &status, 0) == child));
            REQUIRE(tracee::registers(tid, regs));
        };
        REQUIRE(waitpid(child, &status, 0) == child);
        island.connect(child);
        island.lend({.may = OMX_MAY_WRITE | OMX_IS_STREAM, .credit = 10});
        while (regs.rip != island.sites[0].address) step();
        auto at_site = regs;
        for (unsigned i = 0; i <= steps; i++) step();
        ProcessMemory memory;
        memory.replaced(std::make_shared<LazySpace>());
        memory.through(tid);
        omx_island_data data{};
        omx_island_frame frame{};
        REQUIRE((read_object(memory, OMX_ISLAND_DATA, data) && read_object(memory, OMX_ISLAND_FRAME, frame)));
        auto out = way_out(regs, island.sites, data, frame);
        bool is_recorded = !island.records().empty();
        if (out) {
            const auto& to = out->regs;
            CHECK(out->has_lock == (data.lock != 0));
            bool begins_again = !is_recorded && to.rip == at_site.rip;
            CHECK(to.rax == (is_recorded ? 1 : begins_again ? at_site.rax : SYS_write));
            if (!begins_again)
                CHECK(place_in_program(to.rip, island.sites) == island.sites[0].call + (is_recorded ? 2 : 0));
            auto kept = [](const user_regs_struct& r) {
                return std::array{r.rbx, r.rdx, r.rsi, r.rdi, r.rbp, r.rsp, r.r8,
                                  r.r9,  r.r10, r.r12, r.r13, r.r14, r.r15};
            };
            CHECK(kept(to) == kept(at_site));
            REQUIRE((tracee::set_registers(tid, to) && write_object(memory, OMX_ISLAND_LOCK, uint8_t{0})));
            ++(is_recorded ? recorded : missed);
        }
        REQUIRE((ptrace(PTRACE_CONT, child, 0, 0) == 0 && waitpid(child, &status, 0) == child));
        CHECK(status == W_EXITCODE(is_recorded ? 1 : 0, 0));
        if (!out) break;
    }
    CHECK(recorded > 5 / (1 + steps_to_skip));
    CHECK(missed > 50 / (1 + steps_to_skip));
}

TEST_CASE("a write that is stopped at any instruction of the island is made exactly once") {
    stop_at_each_instruction({compares_rax, compares_rax_call}, 0);
    stop_at_each_instruction({pops, pops_call}, 8);  // Behind the stub it runs the same code.
}
