#include "supervisor/cli/doctor/probe.h"
#include "protocol/base/child_process.h"
#include "protocol/security/hex.h"
#include "protocol/base/waiting.h"
#include <cstring>
#include <fmt/core.h>
#include <signal.h>
#include <sys/wait.h>

namespace omx {

namespace {

constexpr std::chrono::seconds kLimit{5};

Finding finding_in(const std::string& text) { return from_hex<Finding>(text).value_or(missing("the probe died", "")); }

std::string read_until_closed(int fd) {
    std::string text;
    while (await_events(fd, POLLIN, deadline_in(kLimit))) {
        auto more = read_to_end(fd, 1).value_or("");
        if (more.empty()) break;
        text += more;
    }
    return text;
}

}  // namespace

std::string_view name(Finding::State state) {
    using State = Finding::State;
    return state == State::ok ? "ok" : state == State::degraded ? "degraded" : "missing";
}

Finding found(std::string detail) {
    return {Finding::State::ok, std::move(detail), ""};
}

Finding degraded(std::string to, std::string remedy) {
    return {Finding::State::degraded, std::move(to), std::move(remedy)};
}

Finding missing(std::string why, std::string remedy) {
    return {Finding::State::missing, std::move(why), std::move(remedy)};
}

Finding run_in_child(Finding (*run)()) {
    auto answer = ask_child([&] { return to_hex(run()); });
    return answer ? finding_in(answer->text) : missing(answer.error().what, "");
}

Finding run_isolated(const Probe& probe) {
    auto pipe = make_pipe();
    if (!pipe) return missing(pipe.error().what, "");
    auto& [in, out] = *pipe;
    pid_t child = fork();
    if (child < 0) return missing(fmt::format("fork: {}", std::strerror(errno)), "");
    if (child == 0) {
        setpgid(0, 0);                                  // what it starts is killed as one group
        auto text = to_hex(probe.run());
        _exit(write(out.get(), text.data(), text.size()) < 0);
    }
    setpgid(child, child);
    out.reset();
    auto text = read_until_closed(in.get());
    kill(-child, SIGKILL);
    waitpid(child, nullptr, 0);
    return finding_in(text);
}

}  // namespace omx
