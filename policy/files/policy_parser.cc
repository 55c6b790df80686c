#include "policy/files/policy_parser.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/time.h>
#include <sys/wait.h>

#include <csignal>

#include "loader/os/cpu_usage.h"
#include "protocol/base/bytes.h"
#include "protocol/base/unique_fd.h"

namespace omx {
namespace {

constexpr itimerval kParseTimeOut{.it_interval = {}, .it_value = {.tv_sec = 1, .tv_usec = 0}};

// The answer is the error's text, which is empty on success, and the file.
[[noreturn]] void answer_and_exit(int answer, std::string_view text, const PolicyParser& parse) noexcept {
    prctl(PR_SET_DUMPABLE, 0);  // A crash here leaves neither a core file nor the report of a bug.
    for (int signal : {SIGSEGV, SIGILL, SIGFPE, SIGABRT, SIGALRM}) std::signal(signal, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    setitimer(ITIMER_REAL, &kParseTimeOut, nullptr);
    auto policy = parse(text);
    Bytes bytes;
    Writer out(bytes);
    out.text(policy ? "" : policy.error().what);
    codec::put(out, policy.value_or(PolicyFile{}));
    _exit(write(answer, bytes.data(), bytes.size()) < 0 ? 1 : 0);
}

Result<PolicyFile> read_answer(int answer) {
    auto bytes = read_proc_file(fmt::format("/proc/self/fd/{}", answer));
    Reader in(std::as_bytes(std::span(bytes)));
    std::string error(in.text());
    PolicyFile policy;
    codec::get(in, policy);
    if (!in.finished()) return fail(R"(which is not valid TOML: it should read like movers = ["render"])");
    return error.empty() ? Result<PolicyFile>(std::move(policy)) : fail(error);
}

}  // namespace

Result<PolicyFile> parse_policy_in_child(std::string_view text, const PolicyParser& parse) {
    UniqueFd answer(memfd_create("omxsup-policy", MFD_CLOEXEC));
    pid_t child = answer ? fork() : -1;
    if (child < 0) return fail_errno("which can't be parsed now");
    if (child == 0) answer_and_exit(answer.get(), text, parse);
    int status = 0;
    while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
    }
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM) return fail_errno("which can't be parsed now", ETIMEDOUT);
    return read_answer(answer.get());
}

}  // namespace omx
