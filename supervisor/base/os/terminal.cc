#include "supervisor/base/os/terminal.h"

#include <unistd.h>

#include <iostream>

#include "protocol/base/stderr.h"

namespace omx {

bool owns_terminal() {
    // Only a process's controlling terminal has a foreground.
    pid_t foreground = tcgetpgrp(STDERR_FILENO);
    return isatty(STDERR_FILENO) && (foreground < 0 || foreground == getpgrp());
}

bool can_ask() { return isatty(STDIN_FILENO) && isatty(STDERR_FILENO); }

bool is_confirmed(const std::string& question) {
    print_to_stderr("omxsup: {} [y/N] ", question);
    std::string answer;
    return std::getline(std::cin, answer) && (answer.starts_with('y') || answer.starts_with('Y'));
}

}  // namespace omx
