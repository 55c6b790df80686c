#include "protocol/base/result.h"
#include <execinfo.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <utility>

namespace omx {

namespace {
int bugs_go_to = STDERR_FILENO;
void (*report_of_bug)(int fd) = nullptr;
int (*open_for_bugs)(int fd) = nullptr;

void open_output_of_bugs() {
    if (auto* open = std::exchange(open_for_bugs, nullptr)) bugs_go_to = open(bugs_go_to);
}

// Nobody waits for a supervisor: without this nobody would ever learn of its crash. The addresses are for addr2line(1).
[[maybe_unused]] void on_fault(int signal) {
    open_output_of_bugs();
    if (report_of_bug) report_of_bug(bugs_go_to);                // first, because a broken stack can crash backtrace
    std::array<void*, 12> calls;
    auto count = static_cast<size_t>(backtrace(calls.data(), calls.size()));
    std::array<char, 320> line;                  // the heap may be what is broken
    auto end = fmt::format_to(line.data(), "omxsup: bug: signal {} at", signal);
    for (size_t i = 2; i < count; i++) end = fmt::format_to(end, " {}", calls[i]);          // behind this handler's own
    *end++ = '\n';
    (void)!write(bugs_go_to, line.data(), static_cast<size_t>(end - line.data()));
    raise(signal);
}

void tell_of_faults() {
#ifndef __SANITIZE_ADDRESS__                     // which has more to tell
    struct sigaction action{};
    action.sa_handler = on_fault;
    action.sa_flags = static_cast<int>(SA_RESETHAND);
    for (int signal : {SIGSEGV, SIGILL, SIGFPE, SIGABRT}) sigaction(signal, &action, nullptr);
#endif
}
}  // namespace

std::unexpected<Error> fail(std::string what) { return std::unexpected(Error{std::move(what), 0}); }

std::unexpected<Error> fail_errno(std::string_view what, int code) {
    return std::unexpected(Error{fmt::format("{}: {}", what, std::strerror(code)), code});
}

// Of an exception that nobody catches the library tells on stderr, which may be nobody's.
void say_bugs_to(int fd) {
    bugs_go_to = fd;
    tell_of_faults();
    std::set_terminate([] {
        open_output_of_bugs();
        dup2(bugs_go_to, STDERR_FILENO);
        std::fputs("omxsup: bug: ", stderr);
        __gnu_cxx::__verbose_terminate_handler();
    });
}

void after_bug(void (*report)(int fd)) { report_of_bug = report; }

void open_for_bugs_by(int (*open)(int fd)) { open_for_bugs = open; }

void check_failed(const char* file, int line, const char* expression, const std::string& doing) {
    auto text = fmt::format("omxsup: bug at {}:{}: {} does not hold while {}\n", file, line, expression, doing);
    open_output_of_bugs();
    (void)!write(bugs_go_to, text.data(), text.size());
    std::abort();
}

}  // namespace omx
