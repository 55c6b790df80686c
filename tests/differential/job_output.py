"""The job's stdout and stderr, which are one file or one terminal."""
import contextlib
import os
import pty
import re
import tty

# No two lines of progress are alike. Those just before the line that says so may follow it again, whole and in order.
REPEATED_OUTPUT = re.compile(r"^((?:progress .*\n)+)(?=omxsup: .* its output since the checkpoint appears again.*\n\1)",
                             re.M)
# Only a terminal is told about a link that breaks, or a node that is silent for a moment.
NOTICE = re.compile(r"^omxsup: (the link to node |node \w+ (does not answer;|answers again)).*\n", re.M)
# A restore shows its progress in a line that it erases again.
ERASED_LINE = re.compile(r"(\r\033\[K[^\r\n]*)*\r\033\[K")


class JobOutput:
    def __init__(self, path, user, is_terminal):
        self.path, self.screen, self.terminal = path, None, None
        path.touch()
        user.give(path)
        if is_terminal:
            self.screen, self.terminal = pty.openpty()
            tty.setraw(self.terminal)
            os.set_blocking(self.screen, False)
            os.fchown(self.terminal, user.uid, -1)

    def open(self):
        """For a new command."""
        return open(os.dup(self.terminal), "wb") if self.terminal else open(self.path, "ab")

    def drain(self):
        """A full terminal would block the job."""
        with contextlib.suppress(BlockingIOError), open(self.path, "ab") as file:
            while self.screen:
                file.write(os.read(self.screen, 1 << 16))

    def read_text(self):
        self.drain()
        return self.path.read_bytes().decode()

    def take_out_repeats(self):
        """Returns the text without what only a terminal may get, and how often progress has appeared again."""
        text = self.read_text()
        if not self.terminal:
            return text, 0
        return REPEATED_OUTPUT.subn("", NOTICE.sub("", ERASED_LINE.sub("", text)))

    def clear(self):
        self.drain()
        os.truncate(self.path, 0)

    def close(self):
        for end in filter(None, (self.screen, self.terminal)):
            os.close(end)
