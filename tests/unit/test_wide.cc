// How --wide reads command lines.
#include <doctest/doctest.h>

#include <iterator>
#include <sstream>

#include "supervisor/programs/wide/client_commands.h"
#include "supervisor/programs/wide/pinning_calls.h"

using namespace omx;

namespace {

std::vector<std::string> words(const std::string& line) {
    std::istringstream text(line);
    return {std::istream_iterator<std::string>(text), {}};
}

CpuQuery query(const std::string& line) { return cpu_query_of({"/bin/" + words(line).at(0), ""}, words(line)); }

std::string tmux_socket(const std::string& line) {
    auto socket = tmux_socket_for_work(words(line));
    return socket ? socket->path + "|" + socket->name : "none";
}

std::string screen_session(const std::string& line, const std::string& current = "") {
    return screen_session_for_work(words(line), current).value_or("none");
}

}  // namespace

TEST_CASE("a widened cpuinfo keeps the real processors, and repeats the first") {
    const std::string real = "processor\t: 0\nmodel\t: 1\n\nprocessor\t: 1\nmodel\t: 2\n\n";
    CHECK(widened_cpuinfo(real, 3) == real + "processor\t: 2\nmodel\t: 1\n\n");
    CHECK(widened_cpuinfo(real, 1) == real);
}

TEST_CASE("pools are known by either name, and with any version") {
    CHECK(cpu_query_of({"/bin/coreutils", "nproc"}, words("nproc")) == CpuQuery::printed_count);
    CHECK(cpu_query_of({"/bin/coreutils", "sort"}, words("sort")) == CpuQuery::none);
    CHECK(cpu_query_of({"/bin/grep", "grep"}, {}) == CpuQuery::none);
    CHECK(query("octave-cli-7.3.0") == CpuQuery::c_library);
    CHECK(query("python3.11 /bin/pytest-3 -n auto") == CpuQuery::pytest);
    CHECK(query("python3 -m pytest") == CpuQuery::pytest);
    CHECK(query("perl -w /bin/parallel") == CpuQuery::gnu_parallel);
}

TEST_CASE("cpuinfo is replaced only where its name is not printed") {
    CHECK(query("grep --color=auto -c ^processor /proc/cpuinfo") == CpuQuery::grep_cpuinfo);
    for (const auto* line : {"grep -cH processor /proc/cpuinfo", "grep processor other /proc/cpuinfo",
                             "grep flags /proc/cpuinfo", "cat other /proc/cpuinfo"})
        CHECK_MESSAGE(query(line) == CpuQuery::none, line);
}

TEST_CASE("only Julia's own option for workers is replaced") {
    CHECK(julias_automatic_workers(words("julia -t auto -p auto run.jl")) == 4);
    CHECK(julias_automatic_workers(words("julia --project --procs=auto")) == 2);
    for (const auto* line : {"julia run.jl -p auto", "julia -- -pauto", "julia -p 3 auto", "julia -p"})
        CHECK_MESSAGE(!julias_automatic_workers(words(line)), line);
}

TEST_CASE("a call of sched_setaffinity is known in the forms of old and new C libraries") {
    auto setup_bytes = [](char move, const char* rest) {
        return setup_of_pinning_call(std::string{move, '\xcb', 0, 0, 0} + rest + std::string(16, '\x90')).size();
    };
    CHECK(setup_bytes('\xb8', "\x0f\x05") == 5);
    CHECK(setup_bytes('\xb9', "\x89\xc8\x0f\x05") == 7);
    CHECK(setup_bytes('\xb9', "\x8b\xbf\xd0\x02\x01\x01\x89\xc8\x0f\x05") == 13);
    CHECK(setup_bytes('\xb9', "\x0f\x05") == 0);
    CHECK(setup_bytes('\xb9', "\x89\xd8\x0f\x05") == 0);
    CHECK(setup_bytes('\xb8', "\xc3") == 0);
}

TEST_CASE("tmux's command line names its server") {
    CHECK(tmux_socket("tmux") == "|");
    CHECK(tmux_socket("tmux -2L work new -d") == "|work");
    CHECK(tmux_socket("tmux -f ls -S/a/V attach") == "/a/V|");
    CHECK(tmux_socket("tmux -L new ls") == "none");
    CHECK(tmux_socket("tmux -V") == "none");
}

TEST_CASE("screen uses a running session only in some ways") {
    CHECK(screen_session("screen -dr work") == "work");
    CHECK(screen_session("screen -S work -X screen make") == "work");
    CHECK(screen_session("screen make", "12.work") == "12.work");
    CHECK(screen_session("screen make -r") == "none");
    for (const auto* line : {"screen -dmS other make", "screen -ls", "screen -X quit"})
        CHECK_MESSAGE(screen_session(line, "12.work") == "none", line);
}

TEST_CASE("only some commands of Docker start work") {
    for (const auto* line : {"docker run image", "docker --context a container exec b", "docker compose -f a up"})
        CHECK_MESSAGE(gives_docker_work(words(line)), line);
    for (const auto* line : {"docker", "docker ps", "docker logs run", "docker -c run images"})
        CHECK_MESSAGE(!gives_docker_work(words(line)), line);
}
