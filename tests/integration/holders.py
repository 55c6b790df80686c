"""Jobs that hold memory and start processes when they are told to (programs/holds_memory.py)."""
import functools
import os
import zlib

from context import read_line

PROGRAM = os.path.join(os.path.dirname(__file__), "..", "programs", "holds_memory.py")


def command(ctx):
    return ["/usr/bin/python3", ctx.stage.reachable(PROGRAM)]


@functools.cache
def last_line(mib):
    return b"%d %d\n" % (mib, sum(zlib.crc32(bytes([i % 251 + 1]) * (1 << 20)) for i in range(mib)))


class Holder:
    def __init__(self, ctx, process):
        self.ctx, self.process, self.pid = ctx, process, process.pid

    def begin(self, line):
        self.process.stdin.write(line.encode() + b"\n")
        self.process.stdin.flush()

    def await_answer(self, verb):
        answer = read_line(self.process.stdout.fileno(), self.ctx.stage.timeout_s)
        if answer != verb.encode() + b"\n":
            raise RuntimeError(f"'{verb}' was answered by {answer!r}: {self.next_message(1)}")

    def do(self, line):
        self.begin(line)
        self.await_answer(line.split()[0])
        return self

    def next_message(self, patience_s=None):
        return read_line(self.process.stderr.fileno(), patience_s or self.ctx.stage.timeout_s).decode()

    def end(self):
        out, err = self.process.communicate(b"", timeout=self.ctx.stage.timeout_s)
        return self.process.returncode, out, err

    def expect_whole(self, mib):
        result = self.end()
        self.ctx.expect(result == (0, last_line(mib), b""), f"the process with {mib} MiB ended with {result}")
