// The supervisor's services, without a Job.
#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "protocol/wire/frame_type.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/files/delegation/delegation_server.h"
#include "supervisor/files/delegation/late_writes.h"
#include "supervisor/files/pieces/piece_sender.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/process_table.h"
#include "tests/unit/link_pair.h"

using namespace omx;

namespace {

constexpr HomePid kPid{100}, kOtherPid{200};

DeputyProcess& add(ProcessTable& table, HomePid pid) {
    auto& p = table.add_process(pid);
    table.add_thread(p, HomeTid(pid.value), 0);
    return p;
}

struct Services : LinkPair {
    JobSetup setup{.node_name = "there"};
    JobStats stats;
    KeptFiles kept;
    ProcessTable table;
    SupervisorGroup group{{}, *loop, {}};
    JobReport report{{setup, link, stats, group, table}};
    NodeSession session{{setup, *loop, link, table, report}, {.hear_link = [] { return false; }}};
    OldCopies old_copies{link, session};
    FileServer files{{link, stats, kept, table, session}, JobLimits().files};
    SharedFiles shared{[](HomePid) { return true; }};
    LateWrites late_writes{*loop, table, report, {}};
    DelegationServer delegations{
        {setup, *loop, link, stats, shared, kept, late_writes.output(), table, session, late_writes}, {}};
    PieceSender sender{{link, stats, session, files, delegations}};
    DeputyProcess& process = add(table, kPid);

    uint64_t serve(std::string_view text) {
        UniqueFd file(memfd_create("served", MFD_CLOEXEC));
        REQUIRE(write(file.get(), text.data(), text.size()) == std::ssize(text));
        return files.register_file(process.pid, std::move(file)).value().handle;
    }
};

}  // namespace

TEST_CASE("the process table finds threads and processes until they are removed") {
    ProcessTable table;
    auto& p = add(table, kPid);
    auto& second = table.add_thread(p, HomeTid(101), 1);
    CHECK(table.process(kPid) == &p);
    CHECK(table.thread(HomeTid(101)) == &second);
    CHECK(second.process == &p);
    table.remove_thread(p, HomeTid(101));
    CHECK(table.thread(HomeTid(101)) == nullptr);
    CHECK(p.threads.size() == 1);
    table.remove_thread(p, HomeTid(100));
    table.remove_process(kPid);
    CHECK(table.process(kPid) == nullptr);
    CHECK(table.threads().empty());
}

TEST_CASE("the process table counts a migrating process as away") {
    ProcessTable table;
    auto& p = add(table, kPid);
    CHECK(table.count_away() == 0);
    p.begin_departure();
    add(table, kOtherPid).is_now(true, "");
    CHECK(table.count_away() == 2);
}

TEST_CASE("a withdrawn process and its threads are not found until they are put back") {
    ProcessTable table;
    auto& p = add(table, kPid);
    auto withdrawn = table.withdraw(p);
    CHECK(table.process(kPid) == nullptr);
    CHECK(table.threads().empty());
    table.put_back(std::move(withdrawn));
    CHECK(table.process(kPid) == &p);
    CHECK(table.thread(HomeTid(kPid.value)) != nullptr);
}

TEST_CASE("migration requests are told apart by process and kind") {
    MigrationRequests pending;
    pending.requests() = {{.client = 1, .pid = kPid, .wish = Wish::next_node},
                          {.client = 2, .pid = kPid, .wish = Wish::detach},
                          {.client = 3, .pid = kOtherPid, .wish = Wish::detach, .place = "4711"}};
    pending.tell_how_far(kPid, 4096, std::chrono::milliseconds(2));
    CHECK(pending.requests()[1].bytes == 4096);
    CHECK(pending.requests()[1].still_us == 2000);
    CHECK(pending.requests()[2].bytes == 0);
    CHECK(pending.next_tracer_of(kPid) == nullptr);
    CHECK(pending.next_tracer_of(kOtherPid) == &pending.requests()[2]);
    pending.end_relay(kPid, {.text = "first"});
    pending.end_relay(kPid, {.text = "second"});
    CHECK(pending.requests()[0].outcome.value_or(MovedFrame()).text == "first");
    CHECK_FALSE(pending.requests()[1].outcome);
    CHECK_FALSE(pending.is_requested(kOtherPid, Wish::next_node));
    CHECK(pending.is_requested(kPid, Wish::detach));
}

TEST_CASE_FIXTURE(Services, "without a grace period a broken link takes the node session down") {
    CHECK(session.is_up());
    session.prepare_to_rejoin();
    session.link_broke({"reset by peer", ECONNRESET});
    CHECK_FALSE(session.is_up());
    CHECK(session.last_words() == "lost the link to node there: reset by peer");
    session.tell_clocks();
    CHECK(has_sent_nothing());
}

TEST_CASE_FIXTURE(Services, "query ids differ and leave room for a thread id") {
    auto first = session.new_query_id(), second = session.new_query_id();
    CHECK(first != second);
    CHECK(static_cast<uint32_t>(first | second) == 0);
}

TEST_CASE_FIXTURE(Services, "an old copy is killed once and remembered until it is gone") {
    old_copies.end_what_is_left(process);
    CHECK(sent(FrameType::kill).id == kKillOldCopy);
    CHECK(old_copies.has_old_copy(kPid));
    old_copies.end_guest_of(kPid);
    CHECK(has_sent_nothing());
    CHECK(old_copies.forget_old_copy(kPid));
    CHECK_FALSE(old_copies.has_old_copies());
}

TEST_CASE_FIXTURE(Services, "a guest is killed once, but not before the node has its image") {
    process.is_now(true, "");
    old_copies.send_kill(process);
    CHECK(sent(FrameType::kill).id == kKillProcess);
    old_copies.send_kill(process);
    auto& late = add(table, kOtherPid);
    old_copies.keep_late_image({.pid = kOtherPid});
    old_copies.send_kill(late);
    CHECK(late.state.is_kill_sent());
    CHECK(has_sent_nothing());
    CHECK(old_copies.take_late_image(kOtherPid).has_value());
    CHECK_FALSE(old_copies.has_late_image(kOtherPid));
}

TEST_CASE_FIXTURE(Services, "a file_get is answered with its range") {
    sender.on_file_get(7, {.handle = serve("one two three"), .offset = 4, .bytes = 3});
    sender.send_some();
    auto frame = sent(FrameType::file_data);
    auto piece = decode<FileData>(frame.body).value();
    CHECK(frame.id == 7);
    CHECK(piece.last);
    CHECK(std::string_view(reinterpret_cast<const char*>(piece.data.data()), piece.data.size()) == "two");
    CHECK(sender.open_gets() == 0);
    CHECK(stats.files_fetched == 1);
}

TEST_CASE_FIXTURE(Services, "a file_get that arrives after its migration was given up keeps the access time") {
    constexpr timespec kLongAgo[] = {{1000000, 0}, {1000000, 0}};
    std::string path = std::filesystem::temp_directory_path() / "omxsup-mapped-XXXXXX";
    UniqueFd file{mkstemp(path.data())};
    REQUIRE(write(file.get(), "text", 4) == 4);
    auto handle = files.register_file(kPid, UniqueFd(dup(file.get()))).value().handle;
    kept.forget(kPid);
    REQUIRE(futimens(file.get(), kLongAgo) == 0);
    sender.on_file_get(7, {.handle = handle, .offset = 0, .bytes = 4});
    sender.send_some();
    unlink(path.c_str());
    auto frame = sent(FrameType::file_data);
    CHECK(decode<FileData>(frame.body).value().data.size() == 4);
    struct stat attributes{};
    REQUIRE(fstat(file.get(), &attributes) == 0);
    CHECK(attributes.st_atime == kLongAgo[0].tv_sec);
}

TEST_CASE_FIXTURE(Services, "a node that asks for a released file gets an error") {
    auto released = serve("secret"), other = serve("text");
    files.release_file(released);
    CHECK(files.named_files().contains(other));
    sender.on_file_get(1, {.handle = released, .offset = 0, .bytes = 6});
    sender.send_some();
    auto piece = decode<FileData>(sent(FrameType::file_data).body).value();
    CHECK((piece.error == EBADF && piece.last && piece.data.empty()));
}
