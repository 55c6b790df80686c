#include "supervisor/links/control/asking.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "loader/os/task_status.h"
#include "protocol/base/stderr.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/security/hex.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/links/control/control.h"
#include "supervisor/links/control/control_client.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/links/control/progress.h"

namespace omx {

namespace {

constexpr timespec kSilence{3, 0};         // after which a command says what it waits for

volatile sig_atomic_t interrupts = 0;

Status take_report(const Frame& frame, HomePid pid, RemoteCpuTime& carried) {
    auto used = OMX_VALUE(decode<UsedFrame>(frame.body));
    bool is_its_thread = access(fmt::format("/proc/{}/task/{}", pid.value, used.pid.value).c_str(), F_OK) == 0;
    if (is_its_thread) carried.report(pid, HomeTid(used.pid.value), used.in_all);
    return {};
}

// nullopt: nothing has come for kSilence. An interrupt is let through only while we wait, or it might come just before.
Result<std::optional<MovedFrame>> next_word(Link& link, HomePid pid, bool& called_off, RemoteCpuTime* carried) {
    sigset_t interrupt, usual;
    sigemptyset(&interrupt), sigaddset(&interrupt, SIGINT);
    for (;;) {
        auto frame = link.receive();
        if (!frame) return std::unexpected(Error{fmt::format("its supervisor has ended: {}", frame.error().what), EOWNERDEAD});
        if (*frame && carried && (*frame)->type == FrameType::used) {
            OMX_TRY(take_report(**frame, pid, *carried));
            continue;
        }
        if (*frame) {
            if ((*frame)->type == FrameType::moved) return decode<MovedFrame>((*frame)->body);
            return fail(fmt::format("its supervisor answers with a {} frame", name((*frame)->type)));
        }
        sigprocmask(SIG_BLOCK, &interrupt, &usual);
        if (interrupts && !std::exchange(called_off, true)) link.send(FrameType::ask, 0, AskFrame{.wish = Wish::call_off, .pid = pid});
        pollfd ready{link.fd(), POLLIN, 0};
        int events = ppoll(&ready, 1, &kSilence, &usual);
        sigprocmask(SIG_SETMASK, &usual, nullptr);
        if (events == 0) return std::nullopt;
    }
}

std::optional<PlacedFrame> row_of(HomePid pid, const JobListing& job) {
    auto its = std::ranges::find(job.processes, pid, &PlacedFrame::pid);
    return its == job.processes.end() ? std::nullopt : std::optional(*its);
}

// About: pages of files count, which don't travel, and some pages travel twice. 0: nobody sees a line for which it is needed.
uint64_t bytes_to_travel(HomePid pid, pid_t supervisor) {
    if (!isatty(STDERR_FILENO)) return 0;
    return row_of(pid, list_jobs({supervisor}).front()).value_or(PlacedFrame{}).resident_bytes;
}

// The last answer to a request. Meanwhile it shows progress on a terminal, and says anywhere what a stalled request waits for.
Result<MovedFrame> await_outcome(Link& link, HomePid pid, pid_t supervisor, Progress progress, RemoteCpuTime* carried) {
    const char* clear_line = isatty(STDERR_FILENO) ? "\r\033[K" : "";
    Stall stall(std::chrono::seconds(kSilence.tv_sec), std::chrono::steady_clock::now());
    MovedFrame last;
    for (bool called_off = false;;) {
        auto word = next_word(link, pid, called_off, carried);
        if (word && *word) last = std::move(**word);
        print_to_stderr("{}", clear_line);
        if (!word) return std::unexpected(word.error());
        if (last.step != MovedFrame::Step::under_way) return last;
        auto now = std::chrono::steady_clock::now();
        if (stall.begins(last, now))
            print_to_stderr("omxsup: waiting for process {}: {}{}\n", pid.value, why_silent(supervisor),
                            last.text.empty() ? "" : fmt::format(" (last step: {})", last.text));
        if (*clear_line) print_to_stderr("{}", progress.line(last, now, columns_of(STDERR_FILENO)));
    }
}

// The request has not reached the supervisor that has the process, so it can be repeated.
std::unexpected<Error> missed(std::string what) { return std::unexpected(Error{std::move(what), ESRCH}); }

// A miss is final only if no handover has overlapped the attempt. The first attempt waits for none, because the old
// supervisor answers for as long as it brings the process home.
template <class Ask>
auto across_handovers(HomePid pid, Ask ask) -> decltype(ask()) {
    using std::chrono::steady_clock;
    auto answer = ask();
    auto is_missed = [&] { return !answer && answer.error().code == ESRCH; };
    for (auto deadline = steady_clock::now() + kHandoverPatience; is_missed() && !interrupts;) {
        auto tracer = supervisor_of(pid);
        await_handover(pid, deadline);
        if (interrupts || steady_clock::now() >= deadline) return fail(fmt::format("process {}: {}", pid.value, kChangesSupervisor));
        answer = ask();
        if (is_missed() && !await_handover(pid, deadline) && supervisor_of(pid) == tracer) break;
    }
    return answer;
}

}  // namespace

std::optional<pid_t> supervisor_of(HomePid pid) {
    auto tracer = TaskStatus(pid).number("TracerPid").value_or(0);
    if (tracer == 0 || TaskStatus(HomePid(static_cast<pid_t>(tracer))).name() != "omxsup") return std::nullopt;
    return static_cast<pid_t>(tracer);
}

static Result<StandingInJob> look_up_once(HomePid pid) {
    auto in_none = missed(fmt::format("process {0} is in no job of omxsup: `omxsup attach {0}` hands it to the balancer", pid.value));
    auto supervisor = supervisor_of(pid);
    if (!supervisor) return in_none;
    auto job = std::move(list_jobs({*supervisor}).front());
    auto its = row_of(pid, job);
    if (!its) return job.silent ? fail(fmt::format("process {}: {}", pid.value, why_silent(*supervisor))) : in_none;
    auto whose = ask_to_move(pid, Wish::whose);
    return StandingInJob{std::move(*its), whose && whose->text == kIsBalanced, job.protection_of(pid), job.silence_of(pid)};
}

Result<StandingInJob> standing_in_job(HomePid pid) {
    return across_handovers(pid, [&] { return look_up_once(pid); });
}

static Result<std::optional<JobInheritance>> inherit_once(HomePid pid, const JobOptions& given) {
    auto supervisor = supervisor_of(pid);
    if (!supervisor) return std::nullopt;
    auto told = ask_for_inheritance(*supervisor, pid);
    if (!told || *told) return told;
    auto whose = ask_to_move(pid, Wish::whose);
    bool is_balanced = whose && whose->text == kIsBalanced;
    return JobInheritance{.standing = {.options = given, .daemon = is_balanced ? daemon_socket_name() : ""}};
}

Result<std::optional<JobInheritance>> inheritance_of(HomePid pid, const JobOptions& given) {
    return across_handovers(pid, [&] { return inherit_once(pid, given); });
}

Steering steering_of(HomePid pid) {
    if (supervisor_of(pid).value_or(getpid()) == getpid()) return {};
    auto said = ask_to_move(pid, Wish::steer);
    if (!said) return {};
    auto steering = from_hex<Steering>(said->text).value_or(Steering());
    auto sharers = ask_to_move(pid, Wish::steer, std::string(Steering::kAskAboutSharers));
    if (sharers && sharers->text == "yes") steering.keep_with_sharers();
    if (auto recovery = ask_to_move(pid, Wish::steer, std::string(Steering::kAskAboutRecovery))) {
        steering.recover = recover_mode_named(recovery->text);
        steering.recoveries = static_cast<uint32_t>(recovery->bytes);
    }
    return steering;
}

void let_interrupt_call_off() {
    struct sigaction call_off{}, now{};
    call_off.sa_handler = [](int) { interrupts = 1; };
    call_off.sa_flags = SA_RESTART | static_cast<int>(SA_RESETHAND);
    if (sigaction(SIGINT, nullptr, &now) == 0 && now.sa_handler != SIG_IGN) sigaction(SIGINT, &call_off, nullptr);
}

bool was_interrupted() { return interrupts; }

static Result<MovedFrame> ask_once(HomePid pid, Wish wish, const std::string& place, bool by_balancer, RemoteCpuTime* carried) {
    if (!TaskStatus(pid).exists()) return fail(fmt::format("there is no process {}", pid.value));
    auto supervisor = supervisor_of(pid);
    if (!supervisor) return missed(fmt::format("process {} is in no job of omxsup", pid.value));
    auto peer = reach_supervisor(*supervisor);
    if (!peer) return missed(peer.error().what);
    if (!may_speak_for(peer->user, pid))
        return fail(fmt::format("process {}: its supervisor {} belongs to another user", pid.value, *supervisor));
    Progress progress(wish == Wish::steer ? 0 : bytes_to_travel(pid, *supervisor));
    peer->link->send(FrameType::ask, 0, AskFrame{.wish = wish, .pid = pid, .place = place, .by_balancer = by_balancer});
    auto moved = await_outcome(*peer->link, pid, *supervisor, progress, carried);
    if (carried) carried->commit();
    // A supervisor ends when it has handed over its last process.
    if (!moved && moved.error().code == EOWNERDEAD && wish != Wish::next_node &&
        (await_handover(pid, {}) || supervisor_of(pid).value_or(*supervisor) != *supervisor))
        return missed(moved.error().what);
    if (moved && moved->step == MovedFrame::Step::failed) {
        auto why = fmt::format("process {}: {}", pid.value, moved->text);
        return Reason::from_peer(moved->text).cause == Cause::other_supervisor ? missed(why) : fail(why);
    }
    // The caller would connect to that address with its own rights, so another user must not choose it.
    bool names_address = moved && moved->step == MovedFrame::Step::other_node && moved->text != place && Address::parse(moved->text);
    if (names_address && !is_trusted_user(peer->user))
        return fail(fmt::format("process {}: another user's supervisor says that {} is at {}; give that address if you trust it",
                                pid.value, place, moved->text));
    return moved;
}

Result<MovedFrame> ask_to_move(HomePid pid, Wish wish, const std::string& place, bool by_balancer, RemoteCpuTime* carried) {
    return across_handovers(pid, [&] { return ask_once(pid, wish, place, by_balancer, carried); });
}

void say_it_moved(HomePid pid, std::string_view where, const MovedFrame& moved) {
    if (moved.still_us == 0) fmt::print("{} is {}\n", pid.value, where);       // it was there, or came with another one
    else fmt::print("{} is {}: stood still {:.1f} ms, {:.1f} MiB travelled\n", pid.value, where,
                    static_cast<double>(moved.still_us) / 1e3, static_cast<double>(moved.bytes) / (1 << 20));
    std::fflush(stdout);           // who attaches stays, and somebody may wait for this line
}

}  // namespace omx
