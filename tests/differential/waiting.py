"""The ways in which a job fails or ends early, and waiting for what has no descriptor."""
import time

# Everything that is awaited takes milliseconds, but the machine may be very busy.
PATIENCE_S = 60


class Fault(Exception):
    """The cluster has not done what the native run has. The shrinker keeps the `kind`."""

    def __init__(self, kind, text):
        super().__init__(text)
        self.kind = kind


class AllowedLoss(Exception):
    """A process that was shown as exposed has been lost with its line, so the job cannot go on."""


def await_true(look, what, longest_pause_s=0.01):
    end, pause_s = time.monotonic() + PATIENCE_S, longest_pause_s / 16
    while not (value := look()):
        if time.monotonic() > end:
            raise Fault("hang", f"waited in vain for {what}")
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, longest_pause_s)
    return value
