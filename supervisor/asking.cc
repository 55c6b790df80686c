#include "supervisor/control/asking.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <csignal>
#include <fstream>

#include "loader/os/task_status.h"
#include "protocol/base/stderr.h"
#include "supervisor/control/control.h"
#include "supervisor/control/movers.h"
#include "supervisor/control/progress.h"
#include "supervisor/run.h"
#include "supervisor/base/stats.h"

namespace omx {

namespace {

constexpr int kAnswerMs = 10'000;

// Who is at the other end, the kernel says: the name alone could be anybody's.
Result<std::unique_ptr<Link>> reach(pid_t supervisor, Loop& loop) {
    UniqueFd socket(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    ControlAddress address(supervisor);
    if (!socket || connect(socket.get(), address.get(), address.size()) < 0)
        return fail_errno(fmt::format("supervisor {} can't be asked", supervisor));
    ucred peer{};
    socklen_t bytes = sizeof peer;
    if (getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &peer, &bytes) < 0 || peer.pid != supervisor)
        return fail(fmt::format("supervisor {} can't be asked: somebody else has its name", supervisor));
    return std::make_unique<Link>(plain_channel(std::move(socket)), loop);
}

// All of them, or those that say they have one of these as a resident.
std::vector<pid_t> supervisors(std::span<const HomePid> residents = {}) {
    std::vector<pid_t> found;
    std::ifstream sockets("/proc/net/unix");
    for (std::string line; std::getline(sockets, line);) {
        auto at = line.find("@omxsup/");
        pid_t pid = 0;
        if (at == line.npos) continue;
        auto begin = line.data() + at + 8, end = line.data() + line.size();
        std::string_view rest(std::from_chars(begin, end, pid).ptr, end);
        auto is_named = [&](HomePid resident) { return rest == fmt::format("/{}", resident.value); };
        if (pid > 0 && (residents.empty() ? rest.empty() : std::ranges::any_of(residents, is_named))) found.push_back(pid);
    }
    std::ranges::sort(found);                      // a listening socket, and one for each connection
    found.erase(std::ranges::unique(found).begin(), found.end());
    return found;
}

// ---- ps ----

// Of a supervisor that ends meanwhile, or isn't ours, nothing.
void take_processes(pid_t supervisor, Loop& loop, std::vector<PlacedFrame>& into) {
    auto link = reach(supervisor, loop);
    if (!link) return;
    (*link)->send(FrameType::ask, 0, AskFrame{});
    for (;;) {
        auto frame = (*link)->receive_wait(kAnswerMs);
        if (!frame || frame->type != FrameType::placed) return;
        if (auto placed = PlacedFrame::decode(frame->body)) into.push_back(std::move(*placed));
    }
}

std::string age(uint64_t ms) {
    auto s = ms / 1000;
    if (s < 3600) return fmt::format("{}:{:02}", s / 60, s % 60);
    return fmt::format("{}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60);
}

void print_json(const std::vector<PlacedFrame>& processes) {
    std::string text = "[";
    for (auto& p : processes)
        text += fmt::format("{}\n  {{\"pid\": {}, \"place\": {}, \"since_ms\": {}, \"moves\": {}, \"cpu_ms\": {}, "
                            "\"resident_bytes\": {}, \"calls\": {}, \"calls_s\": {}, \"why\": {}, \"program\": {}}}",
                            text.size() > 1 ? "," : "", p.pid.value, json_string(p.place), p.since_ms, p.moves, p.cpu_ms,
                            p.resident_bytes, p.calls, p.calls_s, json_string(p.why), json_string(p.program));
    fmt::print("{}\n]\n", text);
}

void print_table(const std::vector<PlacedFrame>& processes) {
    size_t place = 5;
    for (auto& p : processes) place = std::max(place, p.place.size());
    fmt::print("{:>7}  {:<{}}  {:>8}  {:>5}  {:>8}  {:>7}  {:>7}  {}\n", "PID", "PLACE", place, "SINCE", "MOVES", "CPU",
               "MIB", "CALLS/S", "PROGRAM");
    for (auto& p : processes)
        fmt::print("{:>7}  {:<{}}  {:>8}  {:>5}  {:>8}  {:>7.1f}  {:>7}  {}{}\n", p.pid.value, p.place, place, age(p.since_ms),
                   p.moves, age(p.cpu_ms), static_cast<double>(p.resident_bytes) / (1 << 20), p.calls_s, p.program,
                   p.why.empty() ? "" : fmt::format("  ({})", p.why));
}

// ---- moving ----

volatile sig_atomic_t interrupts = 0;

// However long it takes. An interrupt is let through only while we wait, or it might come just before.
Result<MovedFrame> next_word(Link& link, HomePid pid, bool& called_off) {
    sigset_t interrupt, usual;
    sigemptyset(&interrupt), sigaddset(&interrupt, SIGINT);
    for (;;) {
        auto frame = link.receive();
        if (!frame) return fail(fmt::format("its supervisor has ended: {}", frame.error().what));
        if (*frame) {
            if ((*frame)->type == FrameType::moved) return MovedFrame::decode((*frame)->body);
            return fail(fmt::format("its supervisor answers with a {} frame", name((*frame)->type)));
        }
        sigprocmask(SIG_BLOCK, &interrupt, &usual);
        if (interrupts && !std::exchange(called_off, true)) link.send(FrameType::ask, 0, AskFrame{.wish = Wish::call_off, .pid = pid});
        pollfd ready{link.fd(), POLLIN, 0};
        ppoll(&ready, 1, nullptr, &usual);
        sigprocmask(SIG_SETMASK, &usual, nullptr);
    }
}

// About: pages of files count, which don't travel, and some pages travel twice. 0: nobody sees a line for which it is needed.
uint64_t bytes_to_travel(HomePid pid, pid_t supervisor, Loop& loop) {
    std::vector<PlacedFrame> all;
    if (isatty(STDERR_FILENO)) take_processes(supervisor, loop, all);
    auto its = std::ranges::find(all, pid, &PlacedFrame::pid);
    return its == all.end() ? 0 : its->resident_bytes;
}

}  // namespace

int ps_main(const PsOptions& o) {
    auto loop = Loop::make(LoopKind::epoll);
    if (!loop) {
        print_to_stderr("omxsup: {}\n", loop.error().what);
        return kExitOurFailure;
    }
    if (auto policy = own_policy(); !policy) print_to_stderr("omxsup: {}\n", policy.error().what);
    std::vector<PlacedFrame> processes;
    for (auto supervisor : supervisors()) take_processes(supervisor, **loop, processes);
    std::ranges::sort(processes, {}, [](auto& p) { return p.pid.value; });
    o.json ? print_json(processes) : print_table(processes);
    return 0;
}

std::optional<pid_t> supervisor_of(HomePid pid) {
    auto tracer = TaskStatus(pid).number("TracerPid").value_or(0);
    if (tracer == 0 || TaskStatus(HomePid(static_cast<pid_t>(tracer))).name() != "omxsup") return std::nullopt;
    return static_cast<pid_t>(tracer);
}

std::optional<pid_t> job_of(HomePid pid) {
    if (auto tracer = supervisor_of(pid)) return tracer;
    std::vector<HomePid> line{pid};                // of its ancestors
    while (auto parent = TaskStatus(line.back()).number("PPid").value_or(0)) line.emplace_back(static_cast<pid_t>(parent));
    auto loop = Loop::make(LoopKind::epoll);
    for (auto supervisor : loop ? supervisors(line) : std::vector<pid_t>()) {
        auto link = reach(supervisor, **loop);
        if (!link) continue;
        (*link)->send(FrameType::ask, 0, AskFrame{.wish = Wish::whose, .pid = pid});
        auto frame = (*link)->receive_wait(kAnswerMs);
        auto said = frame && frame->type == FrameType::moved ? MovedFrame::decode(frame->body) : fail("");
        if (said && said->step == MovedFrame::Step::done) return supervisor;
    }
    return std::nullopt;
}

std::optional<StandingInJob> standing_in_job(HomePid pid) {
    auto supervisor = job_of(pid);
    auto loop = Loop::make(LoopKind::epoll);
    std::vector<PlacedFrame> all;
    if (supervisor && loop) take_processes(*supervisor, **loop, all);
    auto its = std::ranges::find(all, pid, &PlacedFrame::pid);
    if (its == all.end()) return std::nullopt;
    auto whose = ask_to_move(pid, Wish::whose);
    return StandingInJob{std::move(*its), whose && whose->text == kIsBalanced};
}

void let_interrupt_call_off() {
    struct sigaction call_off{}, now{};
    call_off.sa_handler = [](int) { interrupts = 1; };
    call_off.sa_flags = SA_RESTART | static_cast<int>(SA_RESETHAND);
    if (sigaction(SIGINT, nullptr, &now) == 0 && now.sa_handler != SIG_IGN) sigaction(SIGINT, &call_off, nullptr);
}

bool was_interrupted() { return interrupts; }

Result<MovedFrame> ask_to_move(HomePid pid, Wish wish, const std::string& place, bool by_balancer) {
    if (!TaskStatus(pid).exists()) return fail(fmt::format("there is no process {}", pid.value));
    auto supervisor = job_of(pid);
    if (!supervisor) return fail(fmt::format("process {} is in no job of omxsup", pid.value));
    auto loop = Loop::make(LoopKind::epoll);
    if (!loop) return std::unexpected(loop.error());
    auto link = reach(*supervisor, **loop);
    if (!link) return std::unexpected(link.error());
    Progress progress(bytes_to_travel(pid, *supervisor, **loop));
    (*link)->send(FrameType::ask, 0, AskFrame{.wish = wish, .pid = pid, .place = place, .by_balancer = by_balancer});
    for (bool called_off = false;;) {
        auto moved = next_word(**link, pid, called_off);
        bool last = !moved || moved->step != MovedFrame::Step::under_way;
        if (isatty(STDERR_FILENO))
            print_to_stderr("\r\033[K{}", last ? "" : progress.line(*moved, std::chrono::steady_clock::now(), columns_of(STDERR_FILENO)));
        if (moved && moved->step == MovedFrame::Step::failed)
            return fail(fmt::format("process {}: {}", pid.value, moved->text));
        if (last) return moved;
    }
}

void say_it_moved(HomePid pid, std::string_view where, const MovedFrame& moved) {
    if (moved.still_us == 0) fmt::print("{} is {}\n", pid.value, where);       // it was there, or came with another one
    else fmt::print("{} is {}: stood still {:.1f} ms, {:.1f} MiB travelled\n", pid.value, where,
                    static_cast<double>(moved.still_us) / 1e3, static_cast<double>(moved.bytes) / (1 << 20));
    std::fflush(stdout);           // who attaches stays, and somebody may wait for this line
}

}  // namespace omx
