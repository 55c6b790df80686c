#include "protocol/result.h"
#include <unistd.h>

#include <cstdio>
#include <cstdlib>
#include <exception>

namespace omx {

namespace {
int bugs_go_to = STDERR_FILENO;
}

// Of an exception that nobody catches the library tells on stderr, which may be nobody's.
void say_bugs_to(int fd) {
    bugs_go_to = fd;
    std::set_terminate([] {
        dup2(bugs_go_to, STDERR_FILENO);
        std::fputs("omxsup: bug: ", stderr);
        __gnu_cxx::__verbose_terminate_handler();
    });
}

void check_failed(const char* file, int line, const char* expression, const std::string& doing) {
    auto text = fmt::format("omxsup: bug at {}:{}: {} does not hold while {}\n", file, line, expression, doing);
    (void)!write(bugs_go_to, text.data(), text.size());
    std::abort();
}

}  // namespace omx
