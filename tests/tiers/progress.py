"""The line that shows how far a run of tests is."""
import sys
import time

# Elsewhere than on a terminal, a new line is printed so often.
LOG_EVERY_S = 60
# The forecast counts as much as this share of the tests, because the first to end say little about the rest.
FORECAST_WEIGHT = 0.3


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
        share = min(1, self._done / self._total)
        weight = FORECAST_WEIGHT if self._forecast_s else 0
        if not share + weight:
            return text
        left_s = (1 - share) * (self.elapsed_s() + weight * (self._forecast_s or 0)) / (share + weight)
        return text + (f", about {round(left_s / 60)} min left" if left_s >= 60 else ", under a minute left")
