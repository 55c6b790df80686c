// A stable version's frames must never change (docs/internals/protocol.md, "Versions"). For a new version, keep this
// test and its recording, and add another.
#include <doctest/doctest.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/image/image.h"
#include "protocol/delegation/mapping_messages.h"
#include "protocol/delegation/messages.h"
#include "protocol/files/requests.h"
#include "protocol/metadata/names.h"
#include "protocol/security/hex.h"
#include "protocol/security/route_messages.h"
#include "protocol/syscalls/marshal.h"
#include "protocol/syscalls/remote_memory.h"
#include "tests/unit/recording.h"

using namespace omx;

namespace {

const HomePid kRecordedPid(101);
const HomeTid kTid(102);
const View kData = std::as_bytes(std::span("data", 4));
const FileKey kFile{1, 2, 3, 4, 5, 6, true};

struct Letters : GuestMemory {
    size_t read(GuestAddr, std::span<std::byte> out) override {
        std::ranges::fill(out, std::byte{'x'});
        return out.size();
    }
    size_t write(GuestAddr, View in) override { return in.size(); }
    size_t writable(GuestAddr, size_t bytes) override { return bytes; }
};

Image small_image() {
    Image image;
    image.pid = kRecordedPid;
    auto& thread = image.threads.emplace_back();
    thread.tid = HomeTid(kRecordedPid.value), thread.regs.rip = 0x400100, thread.regs.rsp = 0x7ffc00000ff0;
    thread.scheduling = {.policy = 3, .nice = 5, .cpus = CpuSet::below(3)};
    image.files = {kFile};
    image.regions = {{0x400000, 0x401000, PROT_READ | PROT_EXEC, RegionKind::file, 0, 0},
                     {0x7ffc00000000, 0x7ffc00001000, PROT_READ | PROT_WRITE, RegionKind::stack, -1, 0}};
    image.contents = {{0x7ffc00000ff0, kData}};
    image.name = "program";
    return image;
}

void check_session(Recording& frames) {
    frames.check("hello", Hello{31, 1, 2, 3, 4, 5, {6}, "host", "kernel", "command", "boot", 7, 8, {9}, true, {5}});
    frames.check("refuse", Refuse{"reason"});
    frames.check("rejoin", JoinHello{31, {1}, 2});
    frames.check("rejoined", Rejoined{1});
    frames.check("clock_ask", ClockAsk{1, 2});
    frames.check("clock", ClockFrame{1, 2, 3, 4, 5, 6});
    frames.check("ask", AskFrame{31, Wish::away, kRecordedPid, "place", true});
    frames.check("placed", PlacedFrame{kRecordedPid, "program", "place", "why", 1, 2, 3, 4, 5, 6});
    frames.check("moved", MovedFrame{MovedFrame::Step::done, 1, 2, "text", {{kTid, 3, 4, 5, 6}}});
}

void check_processes(Recording& frames) {
    Bytes call;
    Writer out(call);
    Letters memory;
    REQUIRE(encode_call(kTid, SYS_write, {1, 0x1000, 3}, memory, out));
    frames.check_bytes("call", call);
    frames.check_bytes("process_image", to_bytes(small_image()));
    frames.check("image", ImageFrame{kRecordedPid, kTid, true, false, kData});
    frames.check("image_done", ImageDone{kRecordedPid, "why"});
    SignalFrame signal{kRecordedPid, kTid};
    signal.info.si_signo = SIGUSR1;
    frames.check("signal", signal);
    frames.check("kill", KillFrame{kRecordedPid});
    frames.check("gone", GoneFrame{kRecordedPid, 256});
    frames.check("lost", LostFrame{kRecordedPid, "program", "why"});
    frames.check("used", UsedFrame{kRecordedPid, {1, 2, 3, 4}});
    frames.check("freeze", FreezeFrame{kRecordedPid, true});
    frames.check("mask", MaskFrame{kTid, 1});
    frames.check("undo", UndoFrame{kRecordedPid, kTid, 1});
    frames.check("scheduling", SchedulingFrame{kTid, {.policy = 3, .nice = -5, .cpus = CpuSet::below(2)}});
    frames.check("proc_ask", ProcAsk{kRecordedPid, kTid, 1, true, false, 2, 3, kData});
    frames.check("proc_told", ProcTold{1, 2, kData});
}

void check_files(Recording& frames) {
    frames.check("file_get", FileGet{1, 2, 3});
    frames.check("file_data", FileData{1, 2, 3, true, kData});
    frames.check("file_done", FileDone{1});
    frames.check("shared", SharedFrame{1, 2, 30, {{4, kData}}});
    frames.check("shared_done", SharedDone{1, 2});
    frames.check("shared_over", SharedOver{1, "why"});
}

void check_migration(Recording& frames) {
    frames.check("leave", LeaveFrame{kRecordedPid, "program", "why", kTid, 4096});
    frames.check("evict", EvictFrame{kRecordedPid, 4096, "why"});
    frames.check("come", ComeFrame{kRecordedPid, "why"});
    frames.check("homecoming", HomecomingFrame{kRecordedPid, 1, {{4096, 8192}}, kData});
    frames.check("ready", ReadyFrame{kRecordedPid, {1, 2}});
    frames.check("pages", PagesFrame{kRecordedPid, 4096, true, kData});
    frames.check("expect", ExpectFrame{kRecordedPid, {kFile}, {{{4096, 8192}, true}}});
    frames.check("expected", ExpectedFrame{kRecordedPid, true, false});
    frames.check("arrival", ArrivalFrame{kRecordedPid, 1, {{kFile, {.content = kData}}}, {{4096, 8192}}, kData});
    frames.check("held", HeldFrame{kRecordedPid, {1}, 4096, {{2, 3}}});
    frames.check("to_come", ToComeFrame{kRecordedPid, {{4096, 8192}}});
    frames.check("passed", PassedFrame{kRecordedPid, 1});
}

template <class Variant>
Bytes body_of(std::initializer_list<Variant> messages) {
    Bytes body;
    for (const auto& message : messages) codec::append(body, message);
    return body;
}

}  // namespace

TEST_CASE("the frames of version 31 are as they were recorded") {
    using namespace delegation;
    Recording frames("frames-v31.txt");
    check_session(frames);
    check_processes(frames);
    check_files(frames);
    check_migration(frames);
    frames.check_bytes("delegation-from-node",
                       body_of<FromNode>({Want{kTid, 1, true, false, true, false, true, false, 2}, Write{1, 2, kData},
                                          StreamWrite{1, kTid, kData}, Seek{1, -2}, SetAttributes{1, 2, {3, 4, 5, 6}},
                                          Fetch{1, 2, 3}, WaitNotice{1}, Renewal(), Return{1}, WantHolders{kTid, 1, 2},
                                          PipeData{1, kData}, TakePipe{1}, ReturnPipe{1, true, kData}}));
    Terms terms{Kind::stream, 1, 2, true, false, true, false, true, false, 3, 4, 5, 6};
    frames.check_bytes(
        "delegation-from-home",
        body_of<delegation::FromHome>(
            {Grant{1, kTid, 2, 3, terms, {4, 5}, 6, kData}, Data{1, 2, kData}, Written{1}, Credit{1, 2, 3}, Recall{1},
             Renewal(), PipeOffer{1, 2, 3, {{kRecordedPid, 4, true}}}, PipeData{1, kData}, RecallPipe{1}}));
    frames.check_bytes("mapping-from-node",
                       body_of<mapping::FromNode>({mapping::Fill{1, 2}, mapping::Stores{1, 2, kData.first(1), kData}}));
    frames.check_bytes("mapping-from-home",
                       body_of<mapping::FromHome>({mapping::Filling{1, 2, 3, kData}, mapping::Stale{1, 2, 3}}));
    frames.check_bytes("route", body_of<route::Message>({route::Accept{kRecordedPid, {1, {2}}},
                                                         route::Connect{kRecordedPid, {1, {2}}, {"node:7", {3}}},
                                                         route::Close{kRecordedPid}}));
    frames.check_bytes("direct-bytes", body_of<FromNode>({DirectBytes{1, 2}}));
    frames.check("expect-family",
                 ExpectFrame{kRecordedPid, {}, {{{4096, 8192}, true}}, {}, {}, {1, {2}, {{4096, 8192}}}});
    frames.check_bytes("end-wait", body_of<mapping::FromNode>({mapping::EndWait{1}}));
    frames.check_bytes("file-request",
                       to_bytes(files::FileRequest{files::Op::rename, {1, kData, 2, 3}, {4}, kData, {5, 6}, kData}));
    frames.check_bytes("file-response", to_bytes(files::FileResponse{1, {.st_ino = 2}, 3, {4, 5}, kData}));
    frames.check_bytes("remote-access",
                       to_bytes(remote_memory::Access{
                           1, 2, remote_memory::AccessKind::futex, 3, remote_memory::Access::kMark, {4, 5, 6}, 7, 8}
                                    .arguments()));
    CHECK(frames.is_used_up());
}

TEST_CASE("two releases agree on the older version if they are neighbours") {
    CHECK(agreed_version(32, 32) == 32U);
    CHECK(agreed_version(33, 32) == 32U);
    CHECK(agreed_version(31, 32) == 31U);
    CHECK_FALSE(agreed_version(30, 32));
    CHECK_FALSE(agreed_version(~0U, 32));
}

TEST_CASE("only the next version may append fields to a hello") {
    for (auto version : {kProtocolVersion, kProtocolVersion + 1}) {
        auto body = to_bytes(Hello{.version = version, .host = "host"});
        body.resize(body.size() + 3);
        CHECK((decode<Hello>(body).value_or(Hello()).host == "host") == (version > kProtocolVersion));
    }
}
