// omxsup stays within its part of a user's allowances, over all its processes (docs/reference/allowances.md).
#include <doctest/doctest.h>
#include <fmt/core.h>
#include <sys/inotify.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include <csignal>
#include <list>

#include "supervisor/base/os/inotify.h"

using namespace omx;

namespace {

// Other tests run at the same time.
std::string own_pool() { return fmt::format("test-{}", getpid()); }

size_t open_all(std::list<Inotify>& all, Inotify::Purpose purpose, const InotifyLimits& limits) {
    size_t count = 0;
    while (count < limits.instances && all.emplace_back(purpose, limits).open()) count++;
    return count;
}

struct WatchableFiles {
    std::vector<UniqueFd> files;

    std::string another() {
        return fmt::format("/proc/self/fd/{}", files.emplace_back(memfd_create("watched", MFD_CLOEXEC)).get());
    }
    std::vector<int> fill(Inotify& inotify) {
        std::vector<int> watches;
        for (int watch = 0; watches.size() < 200 && (watch = inotify.add_watch(another(), IN_MODIFY)) >= 0;)
            watches.push_back(watch);
        return watches;
    }
};

}  // namespace

TEST_CASE("allowance: a ticket is free again when its holder closes it or is killed") {
    Allowance allowance(own_pool(), 2);
    auto first = allowance.take();
    REQUIRE(first);
    pid_t holder = fork();
    if (holder == 0) {
        if (auto second = allowance.take()) std::ignore = raise(SIGSTOP);
        _exit(0);
    }
    REQUIRE(waitpid(holder, nullptr, WUNTRACED) == holder);
    CHECK_FALSE(allowance.take());
    kill(holder, SIGKILL);
    REQUIRE(waitpid(holder, nullptr, 0) == holder);
    auto second = allowance.take();
    CHECK(second);
    CHECK_FALSE(allowance.take());
    first.reset();
    CHECK(allowance.take());
    CHECK_FALSE(Allowance(own_pool(), 0).take());
    CHECK(Allowance(own_pool(), Allowance::kUnlimited).take());
}

TEST_CASE("allowance: half of the inotify instances are taken, and caches leave a quarter of those to guards") {
    InotifyLimits limits{.instances = 16, .watches = 8192, .pool = own_pool()};
    std::list<Inotify> all;
    CHECK(open_all(all, Inotify::Purpose::cache, limits) == 6);
    CHECK(open_all(all, Inotify::Purpose::guard, limits) == 2);
    all.clear();
    CHECK(open_all(all, Inotify::Purpose::guard, limits) == 8);
}

TEST_CASE("allowance: half of the inotify watches are taken, and each instance has some") {
    InotifyLimits limits{.instances = 4, .watches = 128, .pool = own_pool()};
    Inotify one(Inotify::Purpose::cache, limits);
    WatchableFiles files;
    auto first = files.another();
    int kept = one.add_watch(first, IN_MODIFY);
    auto watches = files.fill(one);
    CHECK(watches.size() + 1 == 48);
    CHECK(one.add_watch(first, IN_ATTRIB) == kept);
    {
        Inotify other(Inotify::Purpose::cache, limits);
        CHECK(files.fill(other).size() == 16);
    }
    for (int watch : watches) one.remove_watch(watch);
    Inotify later(Inotify::Purpose::cache, limits);
    CHECK(files.fill(later).size() == 48);
}

TEST_CASE("allowance: an inotify instance without watches is given back, and opened again when it is needed") {
    InotifyLimits limits{.instances = 2, .watches = 128, .pool = own_pool()};
    auto loop = Loop::make(LoopKind::epoll).value();
    WatchableFiles files;
    bool has_event = false;
    Inotify inotify(Inotify::Purpose::guard, limits);
    inotify.run_in(*loop, [&] {
        std::array<char, 256> events{};
        has_event = read(inotify.fd(), events.data(), events.size()) > 0;
    });
    int watch = inotify.add_watch(files.another(), IN_MODIFY);
    CHECK_FALSE(Inotify(Inotify::Purpose::guard, limits).open());
    inotify.remove_watch(watch);
    while (inotify.fd() >= 0) REQUIRE(loop->run_once(-1));
    CHECK(Inotify(Inotify::Purpose::guard, limits).open());
    has_event = false;
    watch = inotify.add_watch(files.another(), IN_MODIFY);
    REQUIRE(watch >= 0);
    inotify.remove_watch(watch);  // It raises IN_IGNORED.
    REQUIRE(loop->run_once(-1));
    CHECK(has_event);
}
