"""A migration drops no state that the destination's kernel cannot set. A seccomp filter imitates such a kernel."""
import tempfile

from attaching import end_of_attach, refused
from context import read_line
from harness.node import Node
from unharmed import HEADERS, built, started

MLOCKALL, MADVISE, MEMBARRIER, MLOCK2 = 151, 28, 324, 325
MADV_RANDOM, MADV_DONTDUMP, MADV_WIPEONFORK, MADV_GUARD_INSTALL = 1, 16, 18, 102

# Runs a command in which one call fails. For madvise, only the given advice does.
WITHOUT_A_CALL = HEADERS + r"""
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/prctl.h>
int main(int count, char **words) {
    int call = atoi(words[1]);
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[2])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, atoi(words[2]), 0, call == SYS_madvise),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EINVAL),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){6, code}) == 0) execv(words[3], words + 3);
    return 1;
}"""

# Sets some state by that call. After a byte on standard input it touches its page; "h" brings it home first.
SETS_STATE = HEADERS + r"""
#include <linux/membarrier.h>
#include <stdlib.h>
#include <sys/resource.h>
static void on_fault(int number) { write(1, "fault\n", 6), _exit(0); }
int main(int count, char **words) {
    char step, *page = mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    int call = atoi(words[1]);
    long result = call == SYS_membarrier ? syscall(call, MEMBARRIER_CMD_REGISTER_PRIVATE_EXPEDITED, 0, 0)
                  : call == SYS_mlockall ? mlockall(MCL_FUTURE) : syscall(call, page, 4096, atoi(words[2]));
    if (count > 3) setrlimit(RLIMIT_MEMLOCK, &(struct rlimit){0, 0});
    signal(SIGSEGV, on_fault);
    dprintf(1, "%s\n", result ? "unknown" : "set");
    read(0, &step, 1);
    if (step == 'h') syscall(SYS_vmsplice, -1, 0, 0, 0);
    *page = step;
    write(1, "stored\n", 7);
}"""


def without(ctx, call, advice):
    return built(ctx, WITHOUT_A_CALL, "-DWITHOUT"), str(call), str(advice)


def node_without(ctx, call, advice):
    stage, directory = ctx.stage, tempfile.mkdtemp(dir=ctx.stage.directory)
    ctx.user.give(directory)
    node = Node(stage.omxsup, directory, ctx.user, stage.environment(), under=without(ctx, call, advice), name="older")
    stage.nodes[call, advice] = node
    return node.address


def with_state(ctx, words):
    process, line = started(ctx, words)
    if line == b"unknown\n":
        ctx.end(process, b"x")
        ctx.skip(f"this machine cannot set that state: {words}")
    return process


def expect_refusal(ctx, words, node, naming, then=b"stored\n"):
    process = with_state(ctx, [built(ctx, SETS_STATE, "-DSETS"), *map(str, words)])
    said = refused(ctx, "attach", process.pid, "--to", node)
    ctx.expect(naming in said, f"{words}: {said!r}")
    result = ctx.end(process, b"x")
    ctx.expect(result == (0, then, b""), f"{words}: {result}")


def case_guard_pages_keep_a_process_from_a_node_without_them(ctx):
    state = MADVISE, MADV_GUARD_INSTALL
    expect_refusal(ctx, state, node_without(ctx, *state), b"guard pages", then=b"fault\n")


def case_guard_pages_still_fault_at_a_home_without_them(ctx):
    state = MADVISE, MADV_GUARD_INSTALL
    command = ctx.stage.words("remote", [built(ctx, SETS_STATE, "-DSETS"), *map(str, state)])
    result = ctx.end(with_state(ctx, [*without(ctx, *state), *command]), b"h")
    ctx.expect(result == (0, b"fault\n", b""), result)


def case_a_node_refuses_a_process_whose_state_it_cannot_set(ctx):
    for call, advice, naming in ((MADVISE, MADV_WIPEONFORK, b"WIPEONFORK"), (MADVISE, MADV_DONTDUMP, b"DONTDUMP"),
                                 (MLOCK2, 0, b"locking"), (MLOCKALL, 0, b"locking"), (MEMBARRIER, 0, b"barrier")):
        expect_refusal(ctx, (call, advice), node_without(ctx, call, advice), naming)


def case_a_node_may_ignore_a_hint(ctx):
    state = MADVISE, MADV_RANDOM
    process = with_state(ctx, [built(ctx, SETS_STATE, "-DSETS"), *map(str, state)])
    attached = ctx.start([ctx.stage.omxsup, "attach", str(process.pid), "--to", node_without(ctx, *state)])
    ctx.expect(b"is away" in read_line(attached.stdout.fileno(), ctx.stage.timeout_s), "it has not left")
    out, _ = process.communicate(b"x", timeout=ctx.stage.timeout_s)
    ctx.expect(out == b"stored\n", out)
    end_of_attach(ctx, attached)


def case_a_process_that_could_not_lock_its_memory_again_stays_at_home(ctx):
    if ctx.user.uid == 0:
        return  # The limit does not bind root.
    expect_refusal(ctx, (MLOCK2, 0, "and-lowers-its-limit"), ctx.stage.node().address, b"lock again")
