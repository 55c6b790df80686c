#include <doctest/doctest.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>

#include "supervisor/process/records/departure.h"

using namespace omx;

namespace {

// A stopped child takes no signal, so one that is sent to it stays pending.
HomePid stopped_child(bool blocks_trap) {
    pid_t child = fork();
    REQUIRE(child >= 0);
    if (child == 0) {
        sigset_t trap;
        sigemptyset(&trap), sigaddset(&trap, SIGTRAP);
        sigprocmask(blocks_trap ? SIG_BLOCK : SIG_UNBLOCK, &trap, nullptr);
        _exit(raise(SIGSTOP));
    }
    REQUIRE(waitpid(child, nullptr, WUNTRACED) == child);
    return HomePid(child);
}

bool is_kept_by_trap(HomePid pid, bool is_deputy) {
    auto may = may_leave(pid, is_deputy);
    return !may && may.error().what == "a SIGTRAP is pending";
}

void end_child(HomePid child) {
    kill(child.value, SIGKILL);
    waitpid(child.value, nullptr, 0);
}

}  // namespace

TEST_CASE("a pending SIGTRAP prevents a move, unless it can be a deputy's own trap") {
    for (bool is_blocked : {false, true}) {
        CAPTURE(is_blocked);
        auto child = stopped_child(is_blocked);
        CHECK(!is_kept_by_trap(child, false));
        CHECK(tgkill(child.value, child.value, SIGTRAP) == 0);
        CHECK(is_kept_by_trap(child, false));
        CHECK(is_kept_by_trap(child, true) == is_blocked);
        CHECK(kill(child.value, SIGTRAP) == 0);
        CHECK(is_kept_by_trap(child, true));
        end_child(child);
    }
}
