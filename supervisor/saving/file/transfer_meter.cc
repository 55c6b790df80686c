#include "supervisor/saving/file/transfer_meter.h"

#include <unistd.h>

#include <csignal>

#include "protocol/base/stderr.h"
#include "supervisor/base/os/terminal.h"

namespace omx {

static volatile sig_atomic_t& interrupt_flag() {
    static volatile sig_atomic_t flag = 0;
    return flag;
}

void TransferMeter::catch_interrupts() {
    struct sigaction note{}, before{};
    note.sa_handler = [](int) { interrupt_flag() = 1; };
    note.sa_flags = SA_RESTART;
    for (int signal : {SIGINT, SIGTERM, SIGHUP})
        if (sigaction(signal, nullptr, &before) == 0 && before.sa_handler != SIG_IGN) sigaction(signal, &note, nullptr);
}

bool TransferMeter::is_interrupted() { return interrupt_flag(); }

void TransferMeter::begin(std::string stage, uint64_t expected_bytes) {
    stage_ = {.text = std::move(stage)};
    progress_ = Progress(expected_bytes);
    shown_ = {};
    std::ignore = add(0);
}

Status TransferMeter::add(uint64_t bytes) {
    constexpr std::chrono::milliseconds kEvery{100};
    if (is_interrupted()) return fail("it was interrupted");
    stage_.bytes += bytes;
    auto now = std::chrono::steady_clock::now();
    if (now < shown_ + kEvery) return {};
    shown_ = now;
    has_line_ = may_show_ && owns_terminal();
    if (has_line_) print_to_stderr("\r\033[K{}", progress_.line(stage_, now, columns_of(STDERR_FILENO)));
    return {};
}

void TransferMeter::clear() {
    if (std::exchange(has_line_, false)) print_to_stderr("\r\033[K");
}

}  // namespace omx
