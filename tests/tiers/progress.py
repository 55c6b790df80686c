"""The line that shows how far a run of tests is."""
import sys
import time

# Elsewhere than on a terminal, a new line is printed so often.
LOG_EVERY_S = 60


class Progress:
    def __init__(self, total=0, forecast_s=None):
        """Without a total, `expect` must tell it."""
        self._total, self._forecast_s = total, forecast_s
        self._done = self._failed = 0
        self._began = time.monotonic()
        self._next_line = self._began + LOG_EVERY_S

    def expect(self, total):
        self._total = max(self._total, total)

    def count(self, has_failed):
        self._done += 1
        self._failed += has_failed

    def elapsed_s(self):
        return time.monotonic() - self._began

    def show(self):
        if not self._total:
            return
        if sys.stderr.isatty():
            print(f"\r{self._text()}\033[K", end="", file=sys.stderr, flush=True)
        elif time.monotonic() >= self._next_line:
            print(self._text(), file=sys.stderr, flush=True)
            self._next_line += LOG_EVERY_S

    def clear(self):
        if sys.stderr.isatty():
            print("\r\033[K", end="", file=sys.stderr, flush=True)

    def _text(self):
        text = f"tests: {self._done} of {self._total} done, {self._failed} failed"
        if not self._done and not self._forecast_s:
            return text
        left_s = self._left_s(min(1, self._done / self._total))
        return text + (f", about {round(left_s / 60)} min left" if left_s >= 60 else ", under a minute left")

    def _left_s(self, share):
        """The long tests come first, so the pace so far replaces the forecast only late."""
        elapsed_s = self.elapsed_s()
        if not self._forecast_s:
            return elapsed_s / share - elapsed_s
        total_s = (1 - share**2) * self._forecast_s + share * elapsed_s
        return max(total_s - elapsed_s, elapsed_s * (1 - share) / 2)
