#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <initializer_list>

#include "protocol/base/result.h"
#include "protocol/migration/migration_state.h"

using namespace omx;
using enum MigrationKind;
using enum MigrationPhase;
constexpr auto kMapping = MigrationPhase::mapping;  // `mapping` is also a namespace.

namespace {

MigrationState after(MigrationKind kind, std::initializer_list<MigrationPhase> phases) {
    MigrationState state(kind, HomePid(1));
    for (auto phase : phases) {
        REQUIRE(state.may_advance(phase));
        state.advance(phase);
        REQUIRE(state.phase() == phase);
    }
    return state;
}

}  // namespace

TEST_CASE("each kind of migration passes through its phases") {
    CHECK(after(outgoing, {freezing, dumping, kMapping, transferring, transferred, restored}).kind() == outgoing);
    CHECK(after(incoming, {kMapping, transferring, releasing, resuming}).kind() == incoming);
    CHECK(after(relay, {kMapping, transferring}).kind() == relay);
    CHECK(after(source, {dumping, kMapping, transferring, transferred}).kind() == source);
    CHECK(after(MigrationKind::checkpoint, {transferring, aborting}).kind() == MigrationKind::checkpoint);
}

TEST_CASE("a migration neither skips the transfer nor goes back") {
    CHECK_FALSE(after(outgoing, {freezing, dumping, kMapping}).may_advance(restored));
    CHECK_FALSE(after(incoming, {kMapping}).may_advance(releasing));
    CHECK_FALSE(after(source, {dumping, kMapping}).may_advance(dumping));
}

TEST_CASE("a migration is either committed or aborted, never both") {
    CHECK(after(incoming, {kMapping, transferring}).may_advance(aborting));
    CHECK_FALSE(after(incoming, {kMapping, transferring, releasing}).may_advance(aborting));
    CHECK_FALSE(after(incoming, {kMapping, transferring, aborting}).may_advance(releasing));
    CHECK_FALSE(after(outgoing, {freezing, resuming}).may_advance(dumping));
}

TEST_CASE("a relayed process never resumes at home") {
    CHECK_FALSE(after(relay, {kMapping, transferring}).may_advance(releasing));
    CHECK_FALSE(after(relay, {aborting}).may_advance(resuming));
}

TEST_CASE("a transition that is not in the table ends the program and is named") {
    int ends[2] = {-1, -1};
    REQUIRE(pipe2(ends, O_CLOEXEC) == 0);
    pid_t child = fork();
    REQUIRE(child >= 0);
    if (child == 0) {
        prctl(PR_SET_DUMPABLE, 0);
        say_bugs_to(ends[1]);
        signal(SIGABRT, SIG_DFL);
        MigrationState(relay, HomePid(1)).advance(resuming);
        _exit(0);
    }
    close(ends[1]);
    int status = 0;
    REQUIRE(waitpid(child, &status, 0) == child);
    std::string said(1024, '\0');
    CHECK(read(ends[0], said.data(), said.size()) > 0);
    close(ends[0]);
    CHECK(WIFSIGNALED(status));
    CHECK(said.contains("(relay) from dumping to resuming"));
}
