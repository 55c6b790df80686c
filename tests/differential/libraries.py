"""A library whose call sites a node rewrites is unloaded, and other memory takes its place."""
from .jobs import FIRST, do


def unloaded_libraries(disturbances):
    """Only a call that the node answers makes its site hot, so the file is opened there."""
    chance, steps = disturbances.chance, []
    for letter in "xy":
        fetches = [f"600*fetch 0 {chance.randrange(99)}" for _ in range(2)]
        load, departure = do(FIRST, "load $tools/library.so"), disturbances.departure()
        steps += [*chance.sample([load, departure], 2), do(FIRST, "sleep 25", "open 0 big r", *fetches),
                  *disturbances.maybe(), do(FIRST, f"unload {letter}"), *disturbances.any(), do(FIRST, "sum-successor")]
    return steps
