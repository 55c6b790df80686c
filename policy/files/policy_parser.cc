#include "policy/files/policy_parser.h"

#include <sys/prctl.h>
#include <sys/time.h>
#include <sys/wait.h>

#include <csignal>

#include "protocol/base/child_process.h"

namespace omx {
namespace {

constexpr itimerval kParseTimeOut{.it_interval = {}, .it_value = {.tv_sec = 1, .tv_usec = 0}};

std::string make_answer(std::string_view text, const PolicyParser& parse) {
    prctl(PR_SET_DUMPABLE, 0);  // A crash here leaves neither a core file nor the report of a bug.
    for (int signal : {SIGSEGV, SIGILL, SIGFPE, SIGABRT, SIGALRM}) std::signal(signal, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    setitimer(ITIMER_REAL, &kParseTimeOut, nullptr);
    return as_text(to_bytes<codec::Local>(parse(text)));
}

Result<PolicyFile> read_answer(std::string_view bytes) {
    return from_bytes<Result<PolicyFile>, codec::Local>(as_view(bytes))
        .value_or(fail(R"(which is not valid TOML: it should read like movers = ["render"])"));
}

}  // namespace

Result<PolicyFile> parse_policy_in_child(std::string_view text, const PolicyParser& parse) {
    constexpr std::string_view kNotNow = "which can't be parsed now";
    auto answer = ask_child([&] { return make_answer(text, parse); });
    if (!answer) return fail_errno(kNotNow, answer.error().code);
    if (WIFSIGNALED(answer->status) && WTERMSIG(answer->status) == SIGALRM) return fail_errno(kNotNow, ETIMEDOUT);
    return read_answer(answer->text);
}

}  // namespace omx
