#include "supervisor/saving/restore/job_proxy.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

#include <algorithm>
#include <csignal>

#include "protocol/base/pidfd.h"

namespace omx {

JobProxy::JobProxy(const SavedJob& job, HomePid root, HomePid foreground)
    : root_(open_pidfd(root.value)), group_(getpgid(root.value)) {
    sigset_t passed;
    sigemptyset(&passed);
    for (int signal :
         {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM, SIGWINCH, SIGTSTP, SIGCONT, SIGTTOU})
        // What is ignored, as under nohup, stays so.
        if (struct sigaction now{};
            signal == SIGCONT || sigaction(signal, nullptr, &now) < 0 || now.sa_handler != SIG_IGN)
            sigaddset(&passed, signal);
    sigprocmask(SIG_BLOCK, &passed, nullptr);
    signals_.reset(signalfd(-1, &passed, SFD_CLOEXEC));
    if (getsid(root.value) == getsid(0)) terminal_.reset(open("/dev/tty", O_RDWR | O_CLOEXEC));
    foreground_ = foreground.value ? getpgid(foreground.value) : group_;
    if (termios modes{}; job.foreground && job.terminal_modes[2] && tcgetattr(terminal_.get(), &modes) == 0) {
        modes.c_iflag = job.terminal_modes[0], modes.c_oflag = job.terminal_modes[1],
        modes.c_lflag = job.terminal_modes[3];
        std::ranges::copy(job.terminal_keys, std::begin(modes.c_cc));
        jobs_modes_ = modes;
    }
    // A script or a pager in this process group needs the terminal too, so then the job gets it only when it asks.
    wants_terminal_ = getpgrp() == getpid() && isatty(STDOUT_FILENO);
    if (wants_terminal_) give_terminal();
}

bool JobProxy::give_terminal() {
    termios own{};
    if (tcgetpgrp(terminal_.get()) != getpgrp() || tcgetattr(terminal_.get(), &own) < 0) return false;
    own_modes_ = own;
    if (jobs_modes_) tcsetattr(terminal_.get(), TCSADRAIN, &*jobs_modes_);
    return tcsetpgrp(terminal_.get(), foreground_) == 0 || tcsetpgrp(terminal_.get(), foreground_ = group_) == 0;
}

void JobProxy::take_terminal() {
    if (!own_modes_) return;
    if (termios modes{}; tcgetattr(terminal_.get(), &modes) == 0) jobs_modes_ = modes;
    foreground_ = tcgetpgrp(terminal_.get());
    tcsetpgrp(terminal_.get(), getpgrp());
    tcsetattr(terminal_.get(), TCSADRAIN, &*own_modes_);
    own_modes_.reset();
}

// Nothing tells whether a signal was sent to this process or to its group, which natively would be the job's.
void JobProxy::pass_on(int signal, bool is_from_terminal) {
    bool is_for_process = signal == SIGUSR1 || signal == SIGUSR2 || signal == SIGALRM;
    bool is_for_group =
        is_from_terminal || signal == SIGCONT || signal == SIGTSTP || (getpgrp() == getpid() && !is_for_process);
    if (signal == SIGCONT && wants_terminal_) give_terminal();
    if (is_for_group && group_ > 0 && group_ != getpgrp())
        kill(-group_, signal);
    else if (!is_from_terminal)
        send_signal(root_.get(), signal);
}

// Whoever has sent SIGSTOP to the root will continue that, and not this process.
void JobProxy::on_stop(int signal) {
    if (signal == SIGSTOP) return;
    wants_terminal_ |= signal != SIGTSTP;
    if (signal != SIGTSTP && give_terminal()) return void(kill(-group_, SIGCONT));
    take_terminal();
    kill(getpid(), SIGSTOP);
}

std::optional<int> JobProxy::await_end(int statuses) {
    for (std::array<pollfd, 2> events{{{statuses, POLLIN, 0}, {signals_.get(), POLLIN, 0}}};;) {
        if (poll(events.data(), events.size(), -1) < 0) continue;
        if (signalfd_siginfo info{};
            events[1].revents && read(signals_.get(), &info, sizeof info) > 0 && info.ssi_signo != SIGTTOU)
            pass_on(static_cast<int>(info.ssi_signo), info.ssi_code == SI_KERNEL);
        int status = 0;
        if (!events[0].revents) continue;
        if (read(statuses, &status, sizeof status) != sizeof status) return std::nullopt;
        if (!WIFSTOPPED(status)) return status;
        on_stop(WSTOPSIG(status));
    }
}

}  // namespace omx
