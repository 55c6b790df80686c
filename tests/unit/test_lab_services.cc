// The parts that keep a node in order on a shared machine: its log, its unit, its CPU time, and a silent home.
#include <doctest/doctest.h>
#include <poll.h>
#include <unistd.h>

#include <fstream>

#include "policy/rules/node_rules.h"
#include "protocol/security/key_store.h"
#include "protocol/transport/link.h"
#include "remote/daemon/admin/log_file.h"
#include "remote/daemon/admin/log_follower.h"
#include "remote/daemon/cluster/peer_versions.h"
#include "remote/daemon/gate/listening.h"
#include "remote/daemon/limits/cpu_quota.h"
#include "remote/daemon/limits/guest_throttle.h"
#include "remote/links/home/absent_home.h"
#include "remote/process/traps/reliable_notifications.h"
#include "supervisor/cli/service/drain_watch.h"
#include "supervisor/cli/service/link_traffic.h"
#include "supervisor/cli/service/systemd_unit.h"
#include "tests/unit/recording.h"

using namespace omx;
using namespace std::chrono_literals;

namespace {

struct ScratchDirectory {
    std::filesystem::path path = std::filesystem::temp_directory_path() / fmt::format("omxsup-lab-{}", getpid());
    ScratchDirectory() { std::filesystem::create_directories(path); }
    ScratchDirectory(const ScratchDirectory&) = delete;
    ScratchDirectory& operator=(const ScratchDirectory&) = delete;
    ~ScratchDirectory() { std::filesystem::remove_all(path); }
};

}  // namespace

TEST_CASE("a log has time stamps, keeps the newest lines, and stays within two files") {
    ScratchDirectory scratch;
    auto path = scratch.path / "state/node.log";
    for (int run = 0; run < 2; run++) {
        LogFile log(path);
        REQUIRE(log.open());
        log.append("half ", 0);
        log.append(fmt::format("of run {}\n", run), 40L * 86400);
    }
    auto text = LogFollower(path).read();
    CHECK((text.starts_with("1970-02-") && text.contains(" half of run 0\n1970-02-") &&
           text.ends_with(" half of run 1\n")));
    LogFile log(path);
    for (int line = 0; line < 5000; line++) log.append(fmt::format("{:1000}\n", line), 0);
    text = LogFollower(path).read();
    CHECK((text.size() > LogFile::kMaxBytes && text.size() <= 2 * LogFile::kMaxBytes && text.ends_with(" 4999\n")));
}

TEST_CASE("a follower gets each line of a log once, across rotations") {
    ScratchDirectory scratch;
    auto path = scratch.path / "node.log";
    LogFile log(path);
    LogFollower follower(path);
    CHECK(follower.read().empty());
    int misses = 0;
    for (int line = 0; line < 3000; line++) {
        log.append(fmt::format("{:1000}\n", line), 0);
        auto text = follower.await_more(-1) ? follower.read() : "";
        misses += !text.ends_with(fmt::format(" {}\n", line)) || std::ranges::count(text, '\n') != 1;
    }
    CHECK(misses == 0);
    std::ofstream(path) << "cut\x1b\nhalf";
    CHECK(follower.read() == "cut?\n");
    std::ofstream(path, std::ios::app) << " a line\n";
    CHECK(follower.read() == "half a line\n");
}

TEST_CASE("a member is found by the host of its login") {
    ScratchDirectory scratch;
    KeyStore store(scratch.path);
    uint8_t key = 0;
    for (const char* place : {"ssh://ws2", "ann@Lab:2222", "ssh://root@[fd00::1]:22", "bob@lab"})
        REQUIRE(store.save_login({++key}, place));
    using Keys = std::set<PublicKey>;
    for (const char* alias : {"ws2", "WS2", "ssh://ws2"}) CHECK(store.members_added_as(alias) == Keys{PublicKey{1}});
    CHECK(store.members_added_as("lab") == Keys{PublicKey{2}, PublicKey{4}});
    CHECK(store.members_added_as("bob@lab") == Keys{PublicKey{4}});
    CHECK(store.members_added_as("fd00::1") == Keys{PublicKey{3}});
    for (const char* other : {"", "ws", "ann", "2222"}) CHECK(store.members_added_as(other).empty());
}

TEST_CASE("a drain goes on while guests leave or their memory travels") {
    constexpr double kQuietS = DrainWatch::kQuietS;
    std::vector<GuestRow> guests{{.owner = "lap", .program = "make", .resident_bytes = 1 << 30},
                                 {.owner = "lap", .program = "cc1"},
                                 {.owner = "ann@desk", .program = "R"}};
    CHECK(guests_by_owner(guests) == "1 of ann@desk (R), 2 of lap (make)");
    DrainWatch watch;
    CHECK_FALSE(watch.has_stalled(guests, 0, 1000));
    CHECK(watch.has_stalled(guests, 5000, 1000 + kQuietS));
    guests.pop_back();
    CHECK_FALSE(watch.has_stalled(guests, 5000, 1000 + kQuietS));
    CHECK_FALSE(watch.has_stalled(guests, 1 << 20, 1000 + 5 * kQuietS));
    SUBCASE("a closed connection is no traffic") { CHECK(watch.has_stalled(guests, 0, 1000 + 6 * kQuietS)); }
    SUBCASE("traffic that does not end is no migration") { CHECK(watch.has_stalled(guests, 1ULL << 40, 9000)); }
}

TEST_CASE("the traffic of a port is counted") {
    auto address = Address::parse("127.0.0.1:0").value();
    auto listener = listen_on(address).value();
    address = bound_address(listener.get(), address);
    auto client = connect_to(address, 5000).value();
    UniqueFd server(accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC));
    auto before = bytes_through_port(address.port);
    REQUIRE(write(client.get(), "1234567", 7) == 7);
    pollfd readable{server.get(), POLLIN, 0};
    REQUIRE(poll(&readable, 1, -1) == 1);
    CHECK(bytes_through_port(address.port) == before + 7);
}

TEST_CASE("a daemon asks a peer for its version until it answers, ever more seldom") {
    std::vector<VersionNote> sent;
    Membership membership(1, 1, [](auto&, const auto&) {}, [](auto&) { return NodeFit(); });
    PeerVersions versions("0.4.0", membership, [&](auto&, auto body) { sent.push_back(std::get<VersionNote>(body)); });
    auto hear = [&](NodeId sender, Datagram::Body body, double now) {
        Datagram datagram{.sender = sender, .body = std::move(body)};
        membership.receive(datagram, {.port = 9}, now);
        versions.receive(datagram, {.port = 9}, now);
    };
    for (int second = 0; second < 1000; second++) hear(2, GossipProbe{}, second);
    CHECK(sent.size() == 10);
    CHECK(versions.list().nodes.size() == 1);
    sent.clear();
    hear(3, VersionNote{"0.5.0", true}, 1000);
    hear(3, GossipProbe{}, 5000);
    CHECK((sent.size() == 1 && sent[0].version == "0.4.0" && !sent[0].asks));
    CHECK(versions.list().nodes.at(1).version == "0.5.0");
    hear(4, GossipProbe{}, 5001);
    CHECK(versions.list().nodes.size() == 1);
}

TEST_CASE("only the administrator's policy names expellers") {
    Policy policy;
    policy.user.node.settings = {{.key = "expellers", .words = {"*"}}};
    CHECK_FALSE(may_expel(policy, 1000, "ann"));
    policy.admin.node.settings = {{.key = "expellers", .words = {"ann", "1001", "stud*"}}};
    CHECK((may_expel(policy, 1000, "ann") && may_expel(policy, 1001, "bob") && may_expel(policy, 1002, "student")));
    CHECK_FALSE(may_expel(policy, 1003, "anna"));
}

TEST_CASE("the stored login of a member is read as recorded, and replaced") {
    ScratchDirectory scratch;
    std::filesystem::copy_file(sample_path("machine-v1/logins"), scratch.path / "logins");
    std::filesystem::permissions(scratch.path / "logins", std::filesystem::perms::owner_read);
    KeyStore store(scratch.path);
    CHECK(store.login_of({7}) == "ssh://ann@lab2");
    CHECK(store.login_of({8}).empty());
    REQUIRE(store.save_login({7}, "ann@lab2:2222"));
    CHECK(store.login_of({7}) == "ann@lab2:2222");
}

TEST_CASE("a unit gives back the command from which it was made") {
    Words command{"/opt/100% sure/omxsup", "node", "--name=a \"b\" \\ $HOME\t%h"};
    CHECK(command_of_unit(systemd_unit(ServiceKind::personal, command)) == command);
    CHECK(command_of_unit("").empty());
    CHECK(parse_time_span("1min 30s\n") == 90s);
    CHECK_FALSE(parse_time_span("infinity\n"));
}

TEST_CASE("only kernels that are known to have the fix keep seccomp notifications") {
    CHECK(has_reliable_notifications("6.18.0", "#1 SMP"));
    CHECK(has_reliable_notifications("7.0.1-arch1", "#1 SMP"));
    CHECK(has_reliable_notifications("6.12.53", "#1 SMP"));
    CHECK(has_reliable_notifications("6.1.0-59-amd64", "#1 SMP PREEMPT_DYNAMIC Debian 6.1.195-1 (2026-12-16)"));
    CHECK_FALSE(has_reliable_notifications("6.1.0-39-amd64", "#1 SMP PREEMPT_DYNAMIC Debian 6.1.148-1 (2025-08-26)"));
    CHECK_FALSE(has_reliable_notifications("6.8.0-200-generic", "#200-Ubuntu SMP"));
    CHECK_FALSE(has_reliable_notifications("5.14.0-503.el9.x86_64", "#1 SMP"));
    CHECK_FALSE(has_reliable_notifications("6.13.60", "#1 SMP"));
    CHECK_FALSE(has_reliable_notifications("", ""));
}

TEST_CASE("guests give way to an owner that shares a CPU with them, and keep the other CPUs") {
    CHECK_FALSE(guests_allowance(1, 0.05F));
    float owner = 0.5;
    for (int sample = 0; sample < 3; sample++) owner = 1 - guests_allowance(1, owner).value_or(1);
    CHECK(owner > 0.9F);
    CHECK(guests_allowance(32, 1) > 30.0F);
    CHECK(guests_allowance(8, 4, 1) == guests_allowance(8, 4).value_or(0) / 2);
    CHECK(guests_allowance(4, 100) > 0.0F);
}

TEST_CASE("the tightest CPU quota above a cgroup counts") {
    ScratchDirectory scratch;
    auto own = scratch.path / "slice/unit/daemon";
    std::filesystem::create_directories(own);
    std::ofstream(own / "cpu.max") << "max 100000\n";
    CHECK_FALSE(CpuQuota::find({{own, true, {}}}));
    std::ofstream(own.parent_path() / "cpu.max") << "400000 100000\n";
    std::ofstream(scratch.path / "slice/cpu.max") << "75000 50000\n";
    std::ofstream(own / "cgroup.procs") << "11\n12\n";
    auto quota = CpuQuota::find({{own, true, {}}}).value_or(CpuQuota());
    CHECK(quota.cpus == 1.5F);
    CHECK(quota.processes() == std::vector{HomePid(11), HomePid(12)});
    std::ofstream(own / "cpu.cfs_quota_us") << "50000\n";
    std::ofstream(own / "cpu.cfs_period_us") << "100000\n";
    CHECK(CpuQuota::find({{own, false, {"cpu"}}}).value_or(CpuQuota()).cpus == 0.5F);
}

TEST_CASE("guests go on after an outage, and leave without running after their home has slept") {
    auto loop = Loop::make(LoopKind::epoll).value();
    std::string events;
    AbsentHome home(*loop, 1ms,
                    {[&](bool suspends) { events += suspends ? "suspend " : "resume "; }, [&] { events += "ask "; },
                     [&] { events += "expel "; }});
    home.on_silence();
    home.on_return(100);
    home.on_clock(99, 0ms);  // It was asked before the silence.
    CHECK(events == "suspend ask ");
    home.on_clock(100, 0ms);
    CHECK(std::exchange(events, "") == "suspend ask resume ");
    home.on_silence();
    home.on_return(200);
    home.on_clock(200, 8h);
    home.on_clock(201, 8h);
    CHECK(events == "suspend ask expel ");
    while (!events.ends_with("resume ")) REQUIRE(loop->run_once());
}
