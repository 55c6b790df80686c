// Runs a command, and only lets its tasks go on at the stops that every tracer of a whole job has.
#include <signal.h>
#include <stdbool.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

int main(int count, char** words) {
    const long options = PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK | PTRACE_O_TRACECLONE | PTRACE_O_TRACEEXEC;
    int gate[2];
    if (count < 2 || pipe(gate) < 0) return 2;
    const pid_t command = fork();
    if (command == 0) {
        char nothing = 0;
        close(gate[1]);
        if (read(gate[0], &nothing, 1) == 0) execvp(words[1], words + 1);
        return 127;
    }
    if (command < 0 || ptrace(PTRACE_SEIZE, command, 0, options) < 0) return 2;
    close(gate[1]);
    int status = 0;
    for (pid_t task = 0; (task = waitpid(-1, &status, __WALL)) > 0;) {
        const bool is_event = status >> 16 != 0;
        if (WIFSTOPPED(status)) ptrace(PTRACE_CONT, task, 0, is_event ? 0 : WSTOPSIG(status));
        if (!WIFSTOPPED(status) && task == command) return status != 0;
    }
    return 2;
}
